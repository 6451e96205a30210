//! Parses the XML of configuration files into a tree. Pure. Entity declarations are refused, so a
//! small file cannot expand to a large one.

use std::fmt;

use roxmltree::{Document, Error, Node, ParsingOptions};

use crate::base::text_file::{self, NotUtf8};
use crate::base::whitespace::JavaTrim;

/// Bounds the recursion of all code that walks the tree.
const MAX_DEPTH: usize = 32;
/// Bounds the recursion of roxmltree, which has no limit of its own. Tags in comments count too.
const MAX_UNCLOSED_TAGS: usize = 4 * MAX_DEPTH;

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
    NotUtf8,
    Syntax(Error),
    EntityDeclaration,
    TooDeep,
}

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.problem {
            Problem::NotUtf8 => f.write_str("this line is not UTF-8. Save the file as UTF-8"),
            Problem::Syntax(error) => error.fmt(f),
            Problem::EntityDeclaration => f.write_str("<!ENTITY> is not supported; use <property>"),
            Problem::TooDeep => write!(f, "more than {MAX_DEPTH} nested elements"),
        }
    }
}

/// Returns the root element of a document.
pub(super) fn parse(bytes: &[u8]) -> Result<Element, Malformed> {
    let text = text_file::with_line_feeds(&decode(bytes)?);
    let line_ends = Vec::from_iter(text.match_indices('\n').map(|(offset, _)| offset));
    let line_at = |offset: usize| 1 + line_ends.partition_point(|end| *end < offset);
    if let Some(offset) = text.find("<!ENTITY") {
        return Err(Malformed { line: line_at(offset), problem: Problem::EntityDeclaration });
    }
    if let Some(offset) = excess_unclosed_tag(&text) {
        return Err(Malformed { line: line_at(offset), problem: Problem::TooDeep });
    }
    // logback's manual begins its examples with <!DOCTYPE configuration>.
    let options = ParsingOptions { allow_dtd: true, ..ParsingOptions::default() };
    let document = Document::parse_with_options(&text, options).map_err(|error| {
        let line = match error {
            Error::UnclosedRootNode | Error::UnexpectedEndOfStream => line_at(text.len()),
            _ => error.pos().row as usize,
        };
        Malformed { line, problem: Problem::Syntax(error) }
    })?;
    element(document.root_element(), 1, &line_at)
}

/// The offset of the first tag beyond [`MAX_UNCLOSED_TAGS`].
fn excess_unclosed_tag(text: &str) -> Option<usize> {
    let mut unclosed: usize = 0;
    for (offset, _) in text.match_indices(['<', '/']) {
        match text.as_bytes()[offset..] {
            [b'<', b'/', ..] | [b'/', b'>', ..] => unclosed = unclosed.saturating_sub(1),
            [b'<', b'!' | b'?', ..] | [b'/', ..] => {}
            _ => unclosed += 1,
        }
        if unclosed > MAX_UNCLOSED_TAGS {
            return Some(offset);
        }
    }
    None
}

/// A document is UTF-8, unless it declares Latin-1.
fn decode(bytes: &[u8]) -> Result<String, Malformed> {
    let declaration = bytes.strip_prefix(b"<?xml").unwrap_or_default();
    let declaration = declaration.split(|it| *it == b'>').next().unwrap_or_default();
    let mut words = declaration.split(|it| b"'\"".contains(it));
    if words.any(|word| word.eq_ignore_ascii_case(b"ISO-8859-1")) {
        return Ok(text_file::latin1(bytes));
    }
    let not_utf8 = |NotUtf8 { line }| Malformed { line, problem: Problem::NotUtf8 };
    Ok(text_file::utf8(bytes).map_err(not_utf8)?.into_owned())
}

fn element(
    node: Node<'_, '_>,
    depth: usize,
    line_at: &impl Fn(usize) -> usize,
) -> Result<Element, Malformed> {
    let line = line_at(node.range().start);
    if depth > MAX_DEPTH {
        return Err(Malformed { line, problem: Problem::TooDeep });
    }
    let attributes = node.attributes().map(|it| (it.name().to_owned(), it.value().to_owned()));
    let children = node.children().filter(Node::is_element);
    let text: String = node.children().filter(Node::is_text).filter_map(|it| it.text()).collect();
    Ok(Element {
        name: node.tag_name().name().to_owned(),
        line,
        attributes: attributes.collect(),
        children: children.map(|it| element(it, depth + 1, line_at)).collect::<Result<_, _>>()?,
        text: text.java_trim().to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::properties::to_latin1;

    const DOCUMENT: &str = "<?xml version='1.0'?>\n<!DOCTYPE a>\n<!-- <b> -->\n\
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
            to_latin1(&DOCUMENT.replace("?>", " encoding='iso-8859-1'?>")),
            DOCUMENT.replace('\n', "\r\n").into_bytes(),
            DOCUMENT.replace('\n', "\r").into_bytes(),
        ] {
            assert_eq!(parse(&bytes).as_ref(), Ok(&root));
        }
    }

    #[test]
    fn errors_have_a_line_and_a_reason() {
        for (text, line, reason) in [
            ("", 1, "does not have a root"),
            ("<a>\n<b>\n</a>", 3, "expected 'b' tag"),
            ("<a>\n<b/>\n", 3, "never closed"),
            ("<a>\n<!--é--></a>", 2, "not UTF-8"),
            ("<a>\n&e;</a>", 2, "unknown entity"),
            ("<!DOCTYPE a [\n<!ENTITY e SYSTEM 'f'>]><a>&e;</a>", 2, "<!ENTITY> is not supported"),
            (&("<a>".repeat(33) + &"</a>".repeat(33)), 1, "more than 32 nested elements"),
            (&"<a>".repeat(MAX_UNCLOSED_TAGS), 1, "never closed"),
            (&"<a>\n".repeat(100_000), MAX_UNCLOSED_TAGS + 1, "more than 32 nested elements"),
        ] {
            let error = parse(&to_latin1(text)).unwrap_err();
            assert!(error.line == line && error.to_string().contains(reason), "{error:?}");
        }
    }

    #[test]
    fn siblings_and_comments_are_not_nested() {
        let text = format!("<a>{}</a>", "<b/><!-- c --><d></d>".repeat(1_000));
        assert_eq!(parse(text.as_bytes()).unwrap().children.len(), 2_000);
    }

    #[test]
    fn every_truncated_document_is_rejected() {
        let bytes = DOCUMENT.trim_end().as_bytes();
        assert!((0..bytes.len()).all(|len| parse(&bytes[..len]).is_err()));
    }
}
