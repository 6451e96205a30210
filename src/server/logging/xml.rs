//! Parses the XML of configuration files into a tree. Pure. A document type declaration is skipped,
//! so no custom or external entity is ever expanded.

use std::fmt;

use crate::base::whitespace::{JavaTrim, is_space};
use crate::config::properties::{latin1, without_bom};

/// Bounds the recursion of the parser, and of all code that walks the tree.
const MAX_DEPTH: usize = 32;

/// An element. Names are looked up without regard to case, as logback does.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Element {
    pub name: String,
    pub line: usize,
    pub attributes: Vec<(String, String)>,
    pub children: Vec<Element>,
    /// The character data, trimmed.
    pub text: String,
}

impl Element {
    pub fn is(&self, name: &str) -> bool {
        self.name.eq_ignore_ascii_case(name)
    }

    pub fn attribute(&self, name: &str) -> Option<&str> {
        let found = self.attributes.iter().find(|(key, _)| key.eq_ignore_ascii_case(name));
        found.map(|(_, value)| value.java_trim())
    }

    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Self> {
        self.children.iter().filter(move |child| child.is(name))
    }

    /// The last child with this name.
    pub fn child(&self, name: &str) -> Option<&Self> {
        self.children.iter().rfind(|child| child.is(name))
    }
}

/// The document is not well-formed.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Malformed {
    pub line: usize,
    problem: Problem,
}

#[derive(Debug, PartialEq, Eq)]
enum Problem {
    Expected(&'static str),
    Unclosed(String),
    InvalidEntity,
    TooDeep,
}

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.problem {
            Problem::Expected(what) => write!(f, "expected {what}"),
            Problem::Unclosed(name) => write!(f, "expected </{name}>"),
            Problem::InvalidEntity => f.write_str("invalid entity; write & as &amp;"),
            Problem::TooDeep => write!(f, "more than {MAX_DEPTH} nested elements"),
        }
    }
}

/// Returns the root element of a document in UTF-8, UTF-16 with a byte order mark, or Latin-1.
pub(super) fn parse(bytes: &[u8]) -> Result<Element, Malformed> {
    let text = decode(bytes).replace("\r\n", "\n").replace('\r', "\n");
    let mut parser = Parser { rest: &text, line: 1 };
    parser.skip_outside_root()?;
    let root = parser.element(1)?;
    parser.skip_outside_root()?;
    match parser.rest {
        "" => Ok(root),
        _ => Err(parser.error(Problem::Expected("the end of the file"))),
    }
}

fn decode(bytes: &[u8]) -> String {
    let bytes = without_bom(bytes);
    str::from_utf8(&bytes).map_or_else(|_| latin1(&bytes), str::to_owned)
}

struct Parser<'a> {
    rest: &'a str,
    line: usize,
}

impl<'a> Parser<'a> {
    fn error(&self, problem: Problem) -> Malformed {
        Malformed { line: self.line, problem }
    }

    fn take(&mut self, len: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(len);
        self.line += taken.matches('\n').count();
        self.rest = rest;
        taken
    }

    fn take_while(&mut self, accepts: impl Fn(char) -> bool) -> &'a str {
        self.take(self.rest.find(|c| !accepts(c)).unwrap_or(self.rest.len()))
    }

    /// Consumes `end`, and returns the text before it.
    fn take_until(&mut self, end: &'static str) -> Result<&'a str, Malformed> {
        let len = self.rest.find(end).ok_or(self.error(Problem::Expected(end)))?;
        Ok(&self.take(len + end.len())[..len])
    }

    fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    fn expect(&mut self, prefix: &'static str) -> Result<(), Malformed> {
        self.take_while(is_space);
        self.eat(prefix).then_some(()).ok_or(self.error(Problem::Expected(prefix)))
    }

    fn name(&mut self) -> Result<&'a str, Malformed> {
        match self.take_while(|c| c.is_alphanumeric() || "-_.:".contains(c)) {
            "" => Err(self.error(Problem::Expected("a name"))),
            name => Ok(name),
        }
    }

    /// Skips a comment or a processing instruction, and returns whether there was one.
    fn skip_comment(&mut self) -> Result<bool, Malformed> {
        match [("<!--", "-->"), ("<?", "?>")].into_iter().find(|(start, _)| self.eat(start)) {
            Some((_, end)) => self.take_until(end).map(|_| true),
            None => Ok(false),
        }
    }

    fn skip_outside_root(&mut self) -> Result<(), Malformed> {
        loop {
            self.take_while(is_space);
            if self.eat("<!DOCTYPE") {
                self.take_while(|c| !['[', '>'].contains(&c));
                if self.eat("[") {
                    self.take_until("]")?;
                }
                self.expect(">")?;
            } else if !self.skip_comment()? {
                return Ok(());
            }
        }
    }

    fn element(&mut self, depth: usize) -> Result<Element, Malformed> {
        if depth > MAX_DEPTH {
            return Err(self.error(Problem::TooDeep));
        }
        self.expect("<")?;
        let (line, name) = (self.line, self.name()?.to_owned());
        let mut element = Element { name, line, ..Element::default() };
        loop {
            self.take_while(is_space);
            if self.eat("/>") {
                return Ok(element);
            } else if self.eat(">") {
                return self.content(element, depth);
            }
            element.attributes.push(self.attribute()?);
        }
    }

    fn attribute(&mut self) -> Result<(String, String), Malformed> {
        let name = self.name()?.to_owned();
        self.expect("=")?;
        self.take_while(is_space);
        let quote = ["\"", "'"].into_iter().find(|quote| self.eat(quote));
        let value = self.take_until(quote.ok_or(self.error(Problem::Expected("\" or '")))?)?;
        Ok((name, unescape(value).ok_or(self.error(Problem::InvalidEntity))?))
    }

    /// Parses what follows the start tag, up to and including the end tag.
    fn content(&mut self, mut element: Element, depth: usize) -> Result<Element, Malformed> {
        loop {
            let text = self.take_while(|c| c != '<');
            element.text += &unescape(text).ok_or(self.error(Problem::InvalidEntity))?;
            if self.rest.is_empty() || self.eat("</") {
                break;
            } else if self.eat("<![CDATA[") {
                element.text += self.take_until("]]>")?;
            } else if !self.skip_comment()? {
                element.children.push(self.element(depth + 1)?);
            }
        }
        if self.name().ok() != Some(&element.name) {
            return Err(self.error(Problem::Unclosed(element.name)));
        }
        self.expect(">")?;
        element.text = element.text.java_trim().to_owned();
        Ok(element)
    }
}

/// Replaces the predefined entities and character references. `None` if there is any other.
fn unescape(text: &str) -> Option<String> {
    let mut parts = text.split('&');
    let mut unescaped = parts.next()?.to_owned();
    for part in parts {
        let (entity, rest) = part.split_once(';')?;
        unescaped.push(match entity {
            "amp" => '&',
            "apos" => '\'',
            "gt" => '>',
            "lt" => '<',
            "quot" => '"',
            _ => char::from_u32(match entity.strip_prefix("#x") {
                Some(hex) => u32::from_str_radix(hex, 16).ok()?,
                None => entity.strip_prefix('#')?.parse().ok()?,
            })?,
        });
        unescaped += rest;
    }
    Some(unescaped)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DOCUMENT: &str = "<?xml version='1.0'?>\n<!DOCTYPE a [<!ENTITY e 'x'>]>\n<!-- <b> -->\n\
        <a k = 'é&lt;\"' >\n<!--b/--><B>\n x&#38;&#x26;<![CDATA[<&]]> </B ><c/></a>\n";

    #[test]
    fn a_document_is_the_same_in_every_encoding_and_with_every_line_ending() {
        let root = parse(DOCUMENT.as_bytes()).unwrap();
        assert_eq!((root.attribute("K"), root.children.len()), (Some("é<\""), 2));
        assert_eq!(root.child("b").map(|b| (b.line, &b.text[..])), Some((5, "x&&<&")));
        let marked = format!("\u{feff}{DOCUMENT}");
        for bytes in [
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            marked.clone().into_bytes(),
            crate::config::properties::to_latin1(DOCUMENT),
            DOCUMENT.replace('\n', "\r\n").into_bytes(),
            DOCUMENT.replace('\n', "\r").into_bytes(),
        ] {
            assert_eq!(parse(&bytes).as_ref(), Ok(&root));
        }
    }

    #[test]
    fn errors_have_a_line_and_a_reason() {
        for (text, line, reason) in [
            ("", 1, "expected <"),
            ("<a>\n<b>\n</a>", 3, "expected </b>"),
            ("<a>\n<!--b>\n</b></a>", 2, "expected -->"),
            ("<a>\n<b></b--></a>", 2, "expected </b>"),
            ("<a k=“v”/>", 1, "expected \" or '"),
            ("<a/>\n<a/>", 2, "expected the end of the file"),
            ("<!DOCTYPE a [<!ENTITY e SYSTEM 'f'>]><a>&e;</a>", 1, "invalid entity"),
            (&"<a>".repeat(100_000), 1, "more than 32 nested elements"),
        ] {
            let error = parse(text.as_bytes()).unwrap_err();
            assert!(error.line == line && error.to_string().starts_with(reason), "{error:?}");
        }
    }

    #[test]
    fn every_truncated_document_is_rejected() {
        let bytes = DOCUMENT.trim_end().as_bytes();
        assert!((0..bytes.len()).all(|len| parse(&bytes[..len]).is_err()));
    }
}
