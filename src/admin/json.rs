//! JSON in the layout of Java's AdminServer: two-space indentation, arrays on one line.
//! Java: `JsonOutputter`, Jackson's `DefaultPrettyPrinter`.

mod parse;

use std::fmt::{self, Write};

use super::Value;

/// A JSON value. Objects keep the order of their keys.
#[derive(Debug, Clone, PartialEq)]
pub enum Json {
    Null,
    Flag(bool),
    Value(Value),
    List(Vec<Json>),
    Object(Vec<(String, Json)>),
}

impl Json {
    /// An object with its keys in the given order.
    pub fn object<K: ToString>(fields: impl IntoIterator<Item = (K, Json)>) -> Self {
        Self::Object(fields.into_iter().map(|(key, value)| (key.to_string(), value)).collect())
    }

    pub fn list<T: Into<Json>>(values: impl IntoIterator<Item = T>) -> Self {
        Self::List(values.into_iter().map(Into::into).collect())
    }

    /// The value of a key, if this is an object that has it.
    pub(crate) fn get(&self, key: &str) -> Option<&Self> {
        self.fields().iter().find(|(name, _)| name == key).map(|(_, value)| value)
    }

    /// The value of a key, or `Null`.
    pub(crate) fn at(&self, key: &str) -> &Self {
        self.get(key).unwrap_or(&Self::Null)
    }

    /// Empty unless this is an object.
    pub(crate) fn fields(&self) -> &[(String, Self)] {
        if let Self::Object(fields) = self { fields } else { &[] }
    }

    /// Empty unless this is a list.
    pub(crate) fn items(&self) -> &[Self] {
        if let Self::List(items) = self { items } else { &[] }
    }

    pub(crate) fn as_str(&self) -> Option<&str> {
        if let Self::Value(Value::Text(text)) = self { Some(text) } else { None }
    }

    pub(crate) fn as_i64(&self) -> Option<i64> {
        if let Self::Value(Value::Whole(number)) = self { Some(*number) } else { None }
    }

    pub(crate) fn as_f64(&self) -> Option<f64> {
        match self {
            Self::Value(Value::Real(number)) => Some(*number),
            _ => self.as_i64().map(|number| number as f64),
        }
    }

    pub(crate) fn is_true(&self) -> bool {
        *self == Self::Flag(true)
    }

    /// `Null` for `None`.
    pub(crate) fn optional(value: Option<impl Into<Self>>) -> Self {
        value.map_or(Self::Null, Into::into)
    }

    /// The value on one line, without spaces.
    pub(crate) fn to_line(&self) -> String {
        let member = |(key, value): &(String, Self)| {
            format!("{}:{}", Self::from(key.as_str()), value.to_line())
        };
        match self {
            Self::List(all) => {
                format!("[{}]", Vec::from_iter(all.iter().map(Self::to_line)).join(","))
            }
            Self::Object(all) => {
                format!("{{{}}}", Vec::from_iter(all.iter().map(member)).join(","))
            }
            scalar => scalar.to_string(),
        }
    }

    pub(super) fn print(&self, depth: usize, out: &mut impl Write) -> fmt::Result {
        match self {
            Self::Null => out.write_str("null"),
            Self::Flag(flag) => write!(out, "{flag}"),
            Self::Value(Value::Text(text)) => quote(text, out),
            // JSON has no numbers for these.
            Self::Value(Value::Real(value)) if !value.is_finite() => {
                quote(&Value::Real(*value).to_string(), out)
            }
            Self::Value(value) => write!(out, "{value}"),
            Self::List(values) => {
                for (i, value) in values.iter().enumerate() {
                    out.write_str(if i == 0 { "[ " } else { ", " })?;
                    value.print(depth, out)?;
                }
                out.write_str(if values.is_empty() { "[ ]" } else { " ]" })
            }
            Self::Object(fields) => {
                for (i, (key, value)) in fields.iter().enumerate() {
                    let before = if i == 0 { "{" } else { "," };
                    write!(out, "{before}\n{:1$}", "", 2 * (depth + 1))?;
                    quote(key, out)?;
                    out.write_str(" : ")?;
                    value.print(depth + 1, out)?;
                }
                match fields.is_empty() {
                    true => out.write_str("{ }"),
                    false => write!(out, "\n{:1$}}}", "", 2 * depth),
                }
            }
        }
    }
}

impl fmt::Display for Json {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.print(0, f)
    }
}

fn quote(text: &str, out: &mut impl Write) -> fmt::Result {
    out.write_char('"')?;
    for c in text.chars() {
        match c {
            '"' | '\\' => write!(out, "\\{c}")?,
            '\n' => out.write_str("\\n")?,
            '\r' => out.write_str("\\r")?,
            '\t' => out.write_str("\\t")?,
            '\u{8}' => out.write_str("\\b")?,
            '\u{c}' => out.write_str("\\f")?,
            '\0'..' ' => write!(out, "\\u{:04X}", c as u32)?,
            _ => out.write_char(c)?,
        }
    }
    out.write_char('"')
}

impl From<Value> for Json {
    fn from(value: Value) -> Self {
        Self::Value(value)
    }
}

impl From<i64> for Json {
    fn from(value: i64) -> Self {
        Self::Value(value.into())
    }
}

impl From<usize> for Json {
    fn from(value: usize) -> Self {
        (value as i64).into()
    }
}

impl From<String> for Json {
    fn from(value: String) -> Self {
        Self::Value(value.into())
    }
}

impl From<&str> for Json {
    fn from(value: &str) -> Self {
        value.to_owned().into()
    }
}

impl From<bool> for Json {
    fn from(flag: bool) -> Self {
        Self::Flag(flag)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected text is Jackson's output.
    #[test]
    fn layout_matches_jackson() {
        let inner = Json::object([("x", Json::from(1_i64)), ("y", Json::List(vec![]))]);
        let json = Json::object([
            ("list", Json::List(vec![inner.clone(), inner])),
            ("numbers", Json::list([1_i64, -2])),
            ("none", Json::object::<&str>([])),
            ("error", Json::Null),
            ("real", Json::from(Value::Real(0.5))),
            ("nan", Json::from(Value::Real(f64::NAN))),
            ("text", Json::from("a\"b\\c\n\u{1f}é𠮷</script>")),
            ("flag", true.into()),
        ]);
        let expected = "{\n  \"list\" : [ {\n    \"x\" : 1,\n    \"y\" : [ ]\n  }, {\n    \
            \"x\" : 1,\n    \"y\" : [ ]\n  } ],\n  \"numbers\" : [ 1, -2 ],\n  \"none\" : { },\n  \
            \"error\" : null,\n  \"real\" : 0.5,\n  \"nan\" : \"NaN\",\n  \
            \"text\" : \"a\\\"b\\\\c\\n\\u001Fé𠮷</script>\",\n  \"flag\" : true\n}";
        assert_eq!(json.to_string(), expected);
    }
}
