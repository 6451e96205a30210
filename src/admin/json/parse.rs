//! Parses JSON (RFC 8259): AdminServer responses and request bodies. Pure.

use std::fmt;

use super::Json;
use crate::admin::Value;

/// Bounds the recursion of the parser.
const MAX_DEPTH: usize = 64;
/// Bounds its memory: a value takes up to 100 bytes, however short its text is.
const MAX_VALUES: usize = 4_000_000;

/// Text that is not JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct InvalidJson {
    offset: usize,
    expected: &'static str,
}

impl fmt::Display for InvalidJson {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "expected {} at byte {}", self.expected, self.offset)
    }
}

impl std::error::Error for InvalidJson {}

impl Json {
    pub(crate) fn parse(text: &str) -> Result<Self, InvalidJson> {
        let mut parser = Parser { length: text.len(), rest: text, values: 0 };
        let value = parser.value(0)?;
        parser.skip_whitespace();
        if parser.rest.is_empty() { Ok(value) } else { Err(parser.expected("the end of the text")) }
    }
}

struct Parser<'a> {
    length: usize,
    rest: &'a str,
    values: usize,
}

impl Parser<'_> {
    fn expected(&self, expected: &'static str) -> InvalidJson {
        InvalidJson { offset: self.length - self.rest.len(), expected }
    }

    fn skip_whitespace(&mut self) {
        self.rest = self.rest.trim_start_matches([' ', '\t', '\r', '\n']);
    }

    /// Consumes `token` if it is next.
    fn accept(&mut self, token: &str) -> bool {
        self.skip_whitespace();
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn value(&mut self, depth: usize) -> Result<Json, InvalidJson> {
        self.values += 1;
        if self.values > MAX_VALUES {
            Err(self.expected("fewer values"))
        } else if depth > MAX_DEPTH {
            Err(self.expected("less nesting"))
        } else if self.accept("{") {
            self.sequence("}", |parser| parser.field(depth + 1)).map(Json::Object)
        } else if self.accept("[") {
            self.sequence("]", |parser| parser.value(depth + 1)).map(Json::List)
        } else if self.accept("\"") {
            self.string().map(Json::from)
        } else if self.accept("null") {
            Ok(Json::Null)
        } else if self.accept("true") {
            Ok(true.into())
        } else if self.accept("false") {
            Ok(false.into())
        } else {
            self.number().map(Json::Value)
        }
    }

    fn sequence<T>(
        &mut self,
        end: &str,
        element: impl Fn(&mut Self) -> Result<T, InvalidJson>,
    ) -> Result<Vec<T>, InvalidJson> {
        let mut elements = Vec::new();
        while !self.accept(end) {
            if !elements.is_empty() && !self.accept(",") {
                return Err(self.expected("a comma or a closing bracket"));
            }
            elements.push(element(self)?);
        }
        elements.shrink_to_fit();
        Ok(elements)
    }

    fn field(&mut self, depth: usize) -> Result<(String, Json), InvalidJson> {
        if !self.accept("\"") {
            return Err(self.expected("a key"));
        }
        let key = self.string()?;
        if !self.accept(":") {
            return Err(self.expected("a colon"));
        }
        Ok((key, self.value(depth)?))
    }

    fn number(&mut self) -> Result<Value, InvalidJson> {
        let rest =
            self.rest.trim_start_matches(|c| matches!(c, '0'..='9' | '-' | '+' | '.' | 'e' | 'E'));
        let text = &self.rest[..self.rest.len() - rest.len()];
        let has_digit =
            text.strip_prefix('-').unwrap_or(text).starts_with(|c: char| c.is_ascii_digit());
        let number = text.parse().map(Value::Whole).or_else(|_| text.parse().map(Value::Real));
        let number = number.ok().filter(|_| has_digit).ok_or_else(|| self.expected("a value"))?;
        self.rest = rest;
        Ok(number)
    }

    /// The rest of a string after its opening quote.
    fn string(&mut self) -> Result<String, InvalidJson> {
        let mut text = String::new();
        loop {
            let plain = self.rest.find(|c| matches!(c, '"' | '\\' | '\0'..' '));
            let (plain, rest) = self.rest.split_at(plain.unwrap_or(self.rest.len()));
            text.push_str(plain);
            self.rest = rest;
            match rest.as_bytes() {
                [b'"', ..] => {
                    self.rest = &rest[1..];
                    return Ok(text);
                }
                [b'\\', b'u', ..] => text.push_str(&self.code_units()?),
                [b'\\', letter, ..] => {
                    let index = b"\"\\/bfnrt".iter().position(|known| known == letter);
                    let index = index.ok_or_else(|| self.expected("an escape sequence"))?;
                    text.push(b"\"\\/\x08\x0c\n\r\t"[index].into());
                    self.rest = &rest[2..];
                }
                _ => return Err(self.expected("a closing quote")),
            }
        }
    }

    /// Consecutive `\u` escapes, which may form surrogate pairs.
    fn code_units(&mut self) -> Result<String, InvalidJson> {
        let mut units = Vec::new();
        while let Some(rest) = self.rest.strip_prefix("\\u") {
            let digits = rest.get(..4).filter(|digits| !digits.starts_with('+'));
            let unit = digits.and_then(|digits| u16::from_str_radix(digits, 16).ok());
            units.push(unit.ok_or_else(|| self.expected("four hexadecimal digits"))?);
            self.rest = &rest[4..];
        }
        Ok(String::from_utf16_lossy(&units))
    }
}

#[cfg(feature = "internals")]
impl crate::base::fuzzing::Parsers {
    pub fn json(bytes: &[u8]) -> bool {
        let parsed = Json::parse(&String::from_utf8_lossy(bytes));
        parsed.map(|json| Json::parse(&json.to_string()).expect("printed JSON is valid")).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_json_parses_to_the_same_value() {
        let json = Json::object([
            ("ids", Json::list([i64::MIN, -1, i64::MAX])),
            ("nested", Json::List(vec![Json::object::<&str>([]), Json::List(Vec::new())])),
            ("real", Value::Real(0.5).into()),
            ("text\n", "a\"b\\c\t\u{1f}é𠮷".into()),
            ("flags", Json::List(vec![true.into(), false.into(), Json::Null])),
        ]);
        assert_eq!(Json::parse(&json.to_string()), Ok(json));
        assert_eq!(Json::parse(r#" "\ud842\udfb7\/\u00e9" "#), Ok("𠮷/é".into()));
    }

    #[test]
    fn the_number_of_values_is_limited() {
        let parse = |rest| Parser { length: 9, rest, values: MAX_VALUES - 3 }.value(0);
        assert!(parse("[[],0]").is_ok());
        assert_eq!(parse("[[0],0]").unwrap_err().expected, "fewer values");
    }

    #[test]
    fn malformed_text_is_rejected() {
        let deep = "[".repeat(100_000);
        let malformed = [
            "",
            "{",
            "[1,]",
            "[,1]",
            "[1 2]",
            "{\"a\"}",
            "{a:1}",
            "{\"a\":1,}",
            "\"a",
            "\"\\é\"",
            "\"\\u12\"",
            "\"\\u+123\"",
            "\"\n\"",
            "+1",
            "-",
            "1e",
            "nul",
            "1 1",
            "<html>",
            &deep,
        ];
        for text in malformed {
            assert!(Json::parse(text).is_err(), "{text:.20}");
        }
    }
}
