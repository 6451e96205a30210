//! The option `--acl` of `put` and `import`.

use std::mem;

use crate::cli::format;
use crate::cli::program::{Arguments, UsageError};
use crate::wire::Acl;

pub(super) fn parse(arguments: &Arguments) -> Result<Option<Vec<Acl>>, UsageError> {
    let acl = arguments.value("acl").map(|text| {
        let entries = acl_entries(&text).map(format::parse_acl_entry).collect::<Option<_>>();
        let expected = "expected SCHEME:ID:PERMISSIONS, as in auth::cdrwa,world:anyone:r";
        entries.ok_or(UsageError::invalid("--acl", &text, expected))
    });
    acl.transpose()
}

/// Splits at the commas, except those in a certificate's subject, as in `x509:CN=app,O=Shop:r`.
/// Such a comma is escaped, or is followed by an attribute instead of a scheme.
fn acl_entries(text: &str) -> impl Iterator<Item = &str> {
    let separates = |comma: &usize| {
        let is_attribute = text[*comma..].split(':').next().is_some_and(|word| word.contains('='));
        !is_attribute && !text[..*comma].ends_with('\\')
    };
    let commas = text.match_indices(',').map(|(comma, _)| comma).filter(separates);
    let ends = Vec::from_iter(commas.chain([text.len()]));
    let mut start = 0;
    ends.into_iter().map(move |end| &text[mem::replace(&mut start, end + 1)..end])
}
