//! Relations between valid, absolute znode paths. Pure.

pub(crate) use crate::wire::path::sequence_number;

/// The znodes that the servers use.
pub(crate) const SYSTEM: &str = "/zookeeper";

/// Whether a parent with this counter can have given out the number. Numbers go on after the
/// counter has ended.
pub(crate) fn is_issued(number: u64, counter: u32) -> bool {
    number < counter.into() || counter >= i32::MAX as u32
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
