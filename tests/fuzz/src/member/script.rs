//! The encoding of a script. A step is one byte for its action, and two bytes for each overridden
//! field. Only an action has the high bit set, so a mutation does not shift the steps after it.

use std::fmt;

use super::host::World;

const ACTION_BIT: u8 = 0x80;
/// The lowest codes of values stand for themselves.
const LITERALS: u8 = 32;

/// A name, and a function of the value that a correct peer would send.
type Value = (&'static str, fn(i64) -> i64);

const VALUES: [Value; 20] = [
    ("next", |it| it.wrapping_add(1)),
    ("previous", |it| it.wrapping_sub(1)),
    ("later", |it| it.wrapping_add(1_000)),
    ("earlier", |it| it.wrapping_sub(1_000)),
    ("next-epoch", |it| it.wrapping_add(1 << 32)),
    ("previous-epoch", |it| it.wrapping_sub(1 << 32)),
    ("epoch-start", |it| it & !0xffff_ffff),
    ("epoch-end", |it| it | 0xffff_ffff),
    ("negated", i64::wrapping_neg),
    ("-1", |_| -1),
    ("-2", |_| -2),
    ("min", |_| i64::MIN),
    ("max", |_| i64::MAX),
    ("max-1", |_| i64::MAX - 1),
    ("min32", |_| i32::MIN.into()),
    ("max32", |_| i32::MAX.into()),
    ("max32-1", |_| i64::from(i32::MAX) - 1),
    ("max32-2", |_| i64::from(i32::MAX) - 2),
    ("2^30", |_| 1 << 30),
    ("2^48", |_| 1 << 48),
];

pub struct Action {
    pub name: &'static str,
    pub fields: &'static [&'static str],
    pub run: fn(&mut World, &Step<'_>),
}

impl Action {
    /// Any step can name its peer, and `defer` its input to the batch of the next step.
    fn all_fields(&self) -> impl Iterator<Item = &'static str> {
        self.fields.iter().copied().chain(["peer", "defer"])
    }
}

pub struct Step<'a> {
    pub action: &'static Action,
    overrides: &'a [u8],
}

impl<'a> Step<'a> {
    pub fn decode(input: &'a [u8], actions: &'static [Action]) -> impl Iterator<Item = Self> {
        input.chunk_by(|_, next| *next < ACTION_BIT).map(move |bytes| Self {
            action: &actions[usize::from(bytes[0] & !ACTION_BIT) % actions.len()],
            overrides: &bytes[1..],
        })
    }

    /// Encodes text such as `ack peer=3 zxid=max`.
    pub fn encode(text: &str, actions: &[Action]) -> Vec<u8> {
        let mut words = text.split(' ');
        let name = words.next();
        let index = actions.iter().position(|it| Some(it.name) == name).expect(text);
        let mut bytes = vec![ACTION_BIT | index as u8];
        for word in words {
            let (field, value) = word.split_once('=').expect(text);
            let field = actions[index].all_fields().position(|it| it == field).expect(text);
            let named = VALUES.iter().position(|it| it.0 == value).map(|n| LITERALS + n as u8);
            let literal = value.parse().ok().filter(|it| *it < LITERALS);
            bytes.extend([field as u8, named.or(literal).expect(text)]);
        }
        bytes
    }

    fn overrides(&self) -> impl Iterator<Item = (&'static str, u8)> {
        let count = self.action.all_fields().count();
        self.overrides.chunks_exact(2).take(count).filter_map(move |pair| {
            Some((self.action.all_fields().nth(usize::from(pair[0]) % count)?, pair[1]))
        })
    }

    /// The value of a field, given the one that a correct peer would send.
    pub fn get(&self, field: &str, correct: i64) -> i64 {
        let codes = self.overrides().filter(|(name, _)| *name == field);
        codes.fold(correct, |value, (_, code)| named(code).map_or(code.into(), |it| it.1(value)))
    }

    pub fn flag(&self, field: &str, correct: bool) -> bool {
        self.get(field, correct.into()) & 1 == 1
    }

    /// The first choice is the default.
    pub fn pick<T: Copy>(&self, field: &str, choices: &[T]) -> T {
        choices[self.get(field, 0).rem_euclid(choices.len() as i64) as usize]
    }

    pub fn peer(&self) -> i64 {
        self.get("peer", 2).rem_euclid(6)
    }
}

fn named(code: u8) -> Option<Value> {
    code.checked_sub(LITERALS).map(|n| VALUES[usize::from(n) % VALUES.len()])
}

impl fmt::Display for Step<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.action.name)?;
        self.overrides().try_for_each(|(field, code)| match named(code) {
            Some((name, _)) => write!(f, " {field}={name}"),
            None => write!(f, " {field}={code}"),
        })
    }
}
