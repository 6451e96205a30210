//! Java's regular expressions in `auth_to_local` rules, translated for `regex-lite`. A construct
//! that has no equivalent is rejected, so that every rule matches the same names as in Java.
//! Pure. Java: `java.util.regex.Pattern` and `Matcher`.

use std::fmt;

use regex_lite::{Captures, Regex};

/// Java's `.` matches no line terminator.
const ANY: &str = r"[^\n\r\x{85}\x{2028}\x{2029}]";
/// Java's `\p{Name}` classes, which are ASCII only.
const POSIX_CLASSES: [&str; 13] = [
    "Lower", "Upper", "ASCII", "Alpha", "Digit", "Alnum", "Punct", "Graph", "Print", "Blank",
    "Cntrl", "XDigit", "Space",
];

/// A pattern or a replacement that cannot be used.
#[derive(Debug, PartialEq, Eq)]
pub enum PatternError {
    Unsupported(String),
    Invalid(String),
}

impl fmt::Display for PatternError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unsupported(what) => write!(f, "{what} is not supported"),
            Self::Invalid(why) => f.write_str(why),
        }
    }
}

impl std::error::Error for PatternError {}

/// A compiled pattern. Matching does not backtrack.
#[derive(Debug)]
pub(super) struct Pattern {
    anywhere: Regex,
    whole: Regex,
}

impl Pattern {
    pub(super) fn new(java: &str) -> Result<Self, PatternError> {
        let translated = Translator { rest: java, out: String::new() }.translate()?;
        let compile =
            |text: &str| Regex::new(text).map_err(|e| PatternError::Invalid(e.to_string()));
        Ok(Self {
            anywhere: compile(&translated)?,
            whole: compile(&format!("^(?:{translated})$"))?,
        })
    }

    /// Java's `matches`.
    pub(super) fn matches(&self, text: &str) -> bool {
        self.whole.is_match(text)
    }

    /// Java's `replaceFirst` and `replaceAll`. Unlike the crate, Java also replaces an empty match
    /// that directly follows another match.
    pub(super) fn replace(&self, text: &str, to: &str, all: bool) -> Result<String, PatternError> {
        let (mut out, mut copied, mut from) = (String::new(), 0, 0);
        while let Some(captures) = self.anywhere.captures_at(text, from) {
            let Some(found) = captures.get(0) else { break };
            out += &text[copied..found.start()];
            self.substitute(&captures, to, &mut out)?;
            (copied, from) = (found.end(), found.end());
            match text[from..].chars().next() {
                _ if !all => break,
                Some(next) if found.is_empty() => from += next.len_utf8(),
                None if found.is_empty() => break,
                _ => {}
            }
        }
        Ok(out + &text[copied..])
    }

    /// Appends `to`, in which `$1` and `${name}` are groups and a backslash escapes.
    fn substitute(
        &self,
        groups: &Captures,
        to: &str,
        out: &mut String,
    ) -> Result<(), PatternError> {
        let invalid = || PatternError::Invalid(format!("invalid replacement {to:?}"));
        let mut chars = to.chars().peekable();
        while let Some(c) = chars.next() {
            match c {
                '\\' => out.push(chars.next().ok_or_else(invalid)?),
                '$' => {
                    let index = if chars.next_if_eq(&'{').is_some() {
                        let name: String = chars.by_ref().take_while(|c| *c != '}').collect();
                        self.anywhere.capture_names().position(|known| known == Some(&name))
                    } else {
                        // Further digits belong to the number as long as such a group exists.
                        let extend = |index: usize, digit: &char| {
                            let longer = index * 10 + digit.to_digit(10)? as usize;
                            (longer < groups.len()).then_some(longer)
                        };
                        let mut index = chars.next().and_then(|digit| extend(0, &digit));
                        while let Some(longer) =
                            index.zip(chars.peek()).and_then(|(i, d)| extend(i, d))
                        {
                            index = Some(longer);
                            chars.next();
                        }
                        index
                    };
                    *out += groups.get(index.ok_or_else(invalid)?).map_or("", |it| it.as_str());
                }
                c => out.push(c),
            }
        }
        Ok(())
    }
}

struct Translator<'a> {
    rest: &'a str,
    out: String,
}

impl<'a> Translator<'a> {
    fn translate(mut self) -> Result<String, PatternError> {
        while let Some(c) = self.next() {
            match c {
                '\\' => self.escape(false)?,
                '[' => self.class()?,
                '(' => self.group()?,
                '*' | '+' | '?' | '{' => self.quantifier(c)?,
                '.' => self.out += ANY,
                ')' | '|' | '^' | '$' => self.out.push(c),
                c => self.literal(c),
            }
        }
        Ok(self.out)
    }

    fn next(&mut self) -> Option<char> {
        let c = self.rest.chars().next()?;
        self.rest = &self.rest[c.len_utf8()..];
        Some(c)
    }

    fn skip(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    /// The text up to `end`, which is consumed too.
    fn until(&mut self, end: char) -> Result<&'a str, PatternError> {
        let missing = || PatternError::Invalid(format!("'{end}' is missing"));
        let (text, rest) = self.rest.split_once(end).ok_or_else(missing)?;
        self.rest = rest;
        Ok(text)
    }

    /// Emits the character as a code point, which is never a metacharacter.
    fn literal(&mut self, c: char) {
        self.out += &format!("\\x{{{:x}}}", u32::from(c));
    }

    fn quantifier(&mut self, first: char) -> Result<(), PatternError> {
        self.out.push(first);
        if first == '{' {
            let bounds = self.until('}')?;
            if !bounds.chars().all(|c| c.is_ascii_digit() || c == ',') {
                return Err(PatternError::Invalid(format!("invalid repetition {{{bounds}}}")));
            }
            self.out += &format!("{bounds}}}");
        }
        if self.skip("?") {
            self.out.push('?');
        }
        match self.rest.starts_with(['+', '*', '?', '{']) {
            true => Err(unsupported("a possessive or repeated quantifier")),
            false => Ok(()),
        }
    }

    fn group(&mut self) -> Result<(), PatternError> {
        self.out.push('(');
        if !self.skip("?") {
            return Ok(());
        }
        let known = [":", "i:", "-i:", "i)", "-i)"].into_iter().find(|kind| self.skip(kind));
        if let Some(kind) = known {
            self.out += &format!("?{kind}");
        } else if self.skip("<") && self.rest.starts_with(|c: char| c.is_ascii_alphabetic()) {
            let name = self.until('>')?;
            self.out += &format!("?P<{name}>");
        } else {
            return Err(unsupported("lookaround, an atomic group or a flag other than (?i)"));
        }
        Ok(())
    }

    fn class(&mut self) -> Result<(), PatternError> {
        self.out.push('[');
        if self.skip("^") {
            self.out.push('^');
        }
        let start = self.out.len();
        // Whether the last item was a single character, which a `-` may turn into a range.
        let (mut can_start_range, mut in_range) = (false, false);
        loop {
            let is_set = self
                .rest
                .strip_prefix('\\')
                .is_some_and(|rest| rest.starts_with(['d', 'D', 'w', 'W', 's', 'S', 'p', 'P']));
            match self.next().ok_or(PatternError::Invalid("']' is missing".into()))? {
                ']' if self.out.len() > start => break,
                '[' => return Err(unsupported("a nested character class")),
                '&' if self.rest.starts_with('&') => return Err(unsupported("an intersection")),
                '-' if can_start_range && !self.rest.starts_with(']') => {
                    self.out.push('-');
                    (can_start_range, in_range) = (false, true);
                    continue;
                }
                '\\' => self.escape(true)?,
                c => self.literal(c),
            }
            (can_start_range, in_range) = (!is_set && !in_range, false);
        }
        self.out.push(']');
        Ok(())
    }

    fn escape(&mut self, in_class: bool) -> Result<(), PatternError> {
        let c = self.next().ok_or(PatternError::Invalid("trailing backslash".into()))?;
        match c {
            'Q' => {
                let (quoted, rest) = self.rest.split_once("\\E").unwrap_or((self.rest, ""));
                quoted.chars().for_each(|c| self.literal(c));
                self.rest = rest;
            }
            'd' | 'D' | 'w' | 'W' | 's' | 'S' | 't' | 'n' | 'r' | 'f' | 'a' => {
                self.out += &format!("\\{c}");
            }
            'b' | 'B' | 'A' | 'z' if !in_class => self.out += &format!("\\{c}"),
            'Z' if !in_class => self.out.push('$'),
            'e' => self.literal('\x1b'),
            'x' | 'u' => self.code_point(c)?,
            'p' | 'P' => {
                let name = if self.skip("{") { self.until('}')? } else { "" };
                if !POSIX_CLASSES.contains(&name) {
                    return Err(unsupported("a Unicode character class"));
                }
                let negation = if c == 'P' { "^" } else { "" };
                let class = format!("[:{negation}{}:]", name.to_ascii_lowercase());
                self.out += &if in_class { class } else { format!("[{class}]") };
            }
            '1'..='9' | 'k' => return Err(unsupported("a backreference")),
            c if c.is_ascii_alphanumeric() => return Err(unsupported(&format!("\\{c}"))),
            c => self.literal(c),
        }
        Ok(())
    }

    /// `\xhh`, `\x{h…h}` or `\uhhhh`.
    fn code_point(&mut self, kind: char) -> Result<(), PatternError> {
        let digits = if kind == 'x' && self.skip("{") {
            self.until('}')?
        } else {
            let length = if kind == 'x' { 2 } else { 4 };
            let (digits, rest) = self.rest.split_at_checked(length).unwrap_or_default();
            self.rest = rest;
            digits
        };
        let c = u32::from_str_radix(digits, 16).ok().and_then(char::from_u32);
        self.literal(c.ok_or(PatternError::Invalid(format!("invalid escape \\{kind}{digits}")))?);
        Ok(())
    }
}

fn unsupported(what: &str) -> PatternError {
    PatternError::Unsupported(what.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matching_covers_the_whole_text() {
        for (pattern, text, expected) in [
            ("hbase@.*LAB", "hbase@OLD-LAB", true),
            ("hbase@.*LAB", "hbase@LAB.TEST", false),
            ("a+b", "aaab", true),
            ("a+b", "b", false),
            ("a?b*", "", true),
            ("a?b*", "aab", false),
            ("[^a-c]x[.-]", "dx-", true),
            ("[^a-c]x[.-]", "bx-", false),
            (r"\w+\.\d", "ab_1.7", true),
            ("nn|dn", "dn", true),
            ("nn|dn", "nnx", false),
            ("^.*$", "ä/b", true),
            (".*", "a\rb", false),
            ("a.*a.*a.*a.*a.*x", &"a".repeat(5_000), false),
        ] {
            assert_eq!(Pattern::new(pattern).unwrap().matches(text), expected, "{pattern} {text}");
        }
    }

    #[test]
    fn java_only_syntax_is_rejected() {
        for pattern in [
            "a*+",
            "a{2}+",
            "a**",
            "(?=a)",
            "(?<!a)b",
            "(?>a)",
            "(?U)a",
            "(?x)a",
            r"(a)\1",
            r"\v",
            r"\h",
            r"\pL",
            r"\p{IsLatin}",
            "[a[b]]",
            "[[:alpha:]]",
            "[a-z&&b]",
            r"[\b]",
        ] {
            let error = Pattern::new(pattern).unwrap_err();
            assert!(matches!(error, PatternError::Unsupported(_)), "{pattern}: {error}");
        }
        for pattern in ["*", "[a", "[]", "a\\", "a{", "a{x}", "(a", "a)|(b", r"\xZZ", "[b-a]"] {
            let error = Pattern::new(pattern).unwrap_err();
            assert!(matches!(error, PatternError::Invalid(_)), "{pattern}: {error}");
        }
    }

    #[test]
    fn replacement_follows_java() {
        for (pattern, text, all, expected) in [
            (".*", "bob@LAB", false, "X"),
            (".*", "bob", true, "XX"),
            ("@.*$", "bob@LAB", false, "bobX"),
            ("b", "bob", false, "Xob"),
            ("b", "bob", true, "XoX"),
            ("^b", "bob", true, "Xob"),
            ("z", "bob", true, "bob"),
            ("z*", "äö", true, "XäXöX"),
        ] {
            let replaced = Pattern::new(pattern).unwrap().replace(text, "X", all);
            assert_eq!(replaced.as_deref(), Ok(expected));
        }
        for to in ["$2", "$", "$x", "${name}", "\\"] {
            assert!(Pattern::new("(b)").unwrap().replace("bob", to, false).is_err(), "{to}");
        }
    }
}
