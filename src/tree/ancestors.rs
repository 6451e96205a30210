//! Finds the ancestors of a path in an ordered map. Every write needs this for recursive watches
//! and quotas. Java instead hashes and looks up each ancestor.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::ops::Bound;

/// The keys that are `path` or one of its ancestors, longest first. Costs one search per match and
/// one per neighbouring key that branches off the path, regardless of the path's depth.
pub fn self_and_ancestors<'p, K: Borrow<str> + Ord, V>(
    paths: &BTreeMap<K, V>,
    path: &'p str,
) -> impl Iterator<Item = &'p str> {
    let mut rest = path;
    std::iter::from_fn(move || {
        while !rest.is_empty() {
            // Every key that is an ancestor of `rest` is a prefix of the greatest key up to `rest`.
            let upto = (Bound::Unbounded, Bound::Included(rest));
            let (last, _) = paths.range::<str, _>(upto).next_back()?;
            let last: &str = last.borrow();
            if is_self_or_ancestor(last, rest) {
                rest = parent(&path[..last.len()]);
                return Some(&path[..last.len()]);
            }
            let common = last.bytes().zip(rest.bytes()).take_while(|(a, b)| a == b).count();
            rest = match rest.as_bytes()[common] {
                b'/' => &rest[..common],
                _ => up_to_slash(rest, common),
            };
        }
        None
    })
}

fn is_self_or_ancestor(ancestor: &str, path: &str) -> bool {
    ancestor == "/"
        || path.strip_prefix(ancestor).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// The parent of `path`; "" for the root.
pub fn parent(path: &str) -> &str {
    if path == "/" { "" } else { up_to_slash(path, path.len()) }
}

/// The ancestor that ends at the last slash in the first `within` bytes. `path` is not the root.
fn up_to_slash(path: &str, within: usize) -> &str {
    match path.as_bytes()[..within].iter().rposition(|byte| *byte == b'/') {
        Some(0) => "/",
        Some(slash) => &path[..slash],
        None => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::hash::Seed;
    use std::hash::BuildHasher;

    fn ancestors(keys: &[&str], path: &str) -> Vec<String> {
        let keys: BTreeMap<&str, ()> = keys.iter().map(|key| (*key, ())).collect();
        self_and_ancestors(&keys, path).map(str::to_owned).collect()
    }

    #[test]
    fn finds_ancestors_but_not_siblings() {
        let keys = ["/", "/a", "/a-b", "/a/b", "/a/b/c/d", "/b", "/ä"];
        assert_eq!(ancestors(&keys, "/a/b/c"), ["/a/b", "/a", "/"]);
        assert_eq!(ancestors(&keys, "/a-b/x"), ["/a-b", "/"]);
        assert_eq!(ancestors(&keys, "/ab"), ["/"]);
        assert_eq!(ancestors(&keys, "/ö"), ["/"], "ö and ä share their first byte");
        assert_eq!(ancestors(&keys, "/"), ["/"]);
        assert_eq!(ancestors(&["/a/b"], "/a"), [""; 0]);
        assert_eq!(ancestors(&[], "/a"), [""; 0]);
    }

    /// Compares with a lookup of each ancestor, for random paths over a small alphabet.
    #[test]
    fn matches_a_naive_lookup() {
        let pick = |n: u64| {
            let mut random = Seed(3, 5).hash_one(n);
            let mut path = String::new();
            while !random.is_multiple_of(5) && path.len() < 12 {
                path += ["/a", "/b", "/a-", "/ä"][(random >> 8) as usize % 4];
                random = Seed(7, 9).hash_one(random);
            }
            if path.is_empty() { "/".to_owned() } else { path }
        };
        for round in 0..300 {
            let keys: Vec<String> = (0..round % 40).map(|n| pick(round * 1000 + n)).collect();
            let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
            let path = pick(round * 1000 + 999);
            let mut expected = Vec::new();
            let mut ancestor = path.as_str();
            while !ancestor.is_empty() {
                expected.extend(keys.contains(&ancestor).then(|| ancestor.to_owned()));
                ancestor = parent(ancestor);
            }
            assert_eq!(ancestors(&keys, &path), expected, "ancestors of {path} in {keys:?}");
        }
    }

    #[test]
    fn a_path_without_a_slash_has_no_parent() {
        assert_eq!(["a", "", "/", "/a", "/a/b"].map(parent), ["", "", "", "/", "/a"]);
    }
}
