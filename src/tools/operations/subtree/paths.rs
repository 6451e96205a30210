//! Relations between valid, absolute znode paths. Pure.

/// The znodes that the servers use.
pub(crate) const SYSTEM: &str = "/zookeeper";
/// The digits that a server appends to the name of a sequential znode.
const SEQUENCE_DIGITS: usize = 10;

/// The number at the end of the path, if it has the form of a sequential znode's.
pub(crate) fn sequence_number(path: &str) -> Option<u64> {
    let digits = path.get(path.len().checked_sub(SEQUENCE_DIGITS)?..)?;
    digits.bytes().all(|digit| digit.is_ascii_digit()).then(|| digits.parse().ok())?
}

/// `None` for the root.
pub(crate) fn parent(path: &str) -> Option<&str> {
    let (parent, name) = path.rsplit_once('/')?;
    (!name.is_empty()).then_some(if parent.is_empty() { "/" } else { parent })
}

pub(crate) fn name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

pub(crate) fn child(parent: &str, name: &str) -> String {
    [parent.trim_end_matches('/'), "/", name].concat()
}

/// `path` as it is seen with `top` as the root. `None` if it is not in that subtree.
pub(crate) fn relative<'a>(path: &'a str, top: &str) -> Option<&'a str> {
    match path.strip_prefix(top.trim_end_matches('/'))? {
        "" => Some("/"),
        rest => rest.starts_with('/').then_some(rest),
    }
}

/// The reverse of [`relative`].
pub(crate) fn absolute(path: &str, top: &str) -> String {
    if path == "/" { top.to_owned() } else { child(top, &path[1..]) }
}

/// Whether `path` is `top` or below it.
pub(crate) fn is_within(path: &str, top: &str) -> bool {
    relative(path, top).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subtree_ends_at_a_slash() {
        for (path, top, below) in
            [("/a", "/a", "/"), ("/a/b", "/a", "/b"), ("/a", "/", "/a"), ("/", "/", "/")]
        {
            assert_eq!(relative(path, top), Some(below));
            assert_eq!(absolute(below, top), path);
        }
        assert!(!is_within("/ab", "/a") && !is_within("/", "/a"));
        assert_eq!(["/", "/a", "/a/b"].map(parent), [None, Some("/"), Some("/a")]);
    }
}
