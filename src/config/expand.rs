//! Expands `${name}` references to system properties. Pure. Java: `PropertyExpander`.

use std::fmt;

/// A value refers to a system property that is not set.
#[derive(Debug)]
pub(crate) struct UndefinedProperty(String);

impl fmt::Display for UndefinedProperty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Undefined system property {0}. Set it with -D{0}=VALUE", self.0)
    }
}

impl std::error::Error for UndefinedProperty {}

/// Replaces `${name}` with the property and `${/}` with `/`. `${{…}}` and an unclosed `${` are
/// kept literally.
pub(super) fn expand(
    value: &str,
    property: &dyn Fn(&str) -> Option<String>,
) -> Result<String, UndefinedProperty> {
    let (mut text, mut rest) = (String::new(), value);
    while let Some((before, after)) = rest.split_once("${") {
        let is_literal = after.starts_with('{');
        let Some((name, tail)) = after.split_once(if is_literal { "}}" } else { "}" }) else {
            break;
        };
        text += before;
        text += &match name {
            _ if is_literal => format!("${{{name}}}}}"),
            "/" => "/".to_owned(),
            _ => property(name).ok_or_else(|| UndefinedProperty(name.into()))?,
        };
        rest = tail;
    }
    Ok(text + rest)
}
