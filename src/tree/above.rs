//! Which paths of many are above another: who watches or limits all below a node has to be found
//! by each write there. Java looks up each ancestor, and hashes it anew.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::ops::Bound;

/// The keys that are `path` or an ancestor of it, the longest first. Costs a search for each, and
/// for each turn that other keys take near them; not for each level of a deep path.
pub fn at_or_above<'p, K: Borrow<str> + Ord, V>(
    paths: &BTreeMap<K, V>,
    path: &'p str,
) -> impl Iterator<Item = &'p str> {
    let mut rest = path;
    std::iter::from_fn(move || {
        while !rest.is_empty() {
            // Every key above `rest` is a beginning of this one, or is this one.
            let upto = (Bound::Unbounded, Bound::Included(rest));
            let (last, _) = paths.range::<str, _>(upto).next_back()?;
            let last: &str = last.borrow();
            if is_at_or_above(last, rest) {
                rest = parent(&path[..last.len()]);
                return Some(&path[..last.len()]);
            }
            let same = last.bytes().zip(rest.bytes()).take_while(|(a, b)| a == b).count();
            rest = match rest.as_bytes()[same] {
                b'/' => &rest[..same],
                _ => up_to_slash(rest, same),
            };
        }
        None
    })
}

fn is_at_or_above(above: &str, path: &str) -> bool {
    above == "/"
        || path.strip_prefix(above).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// "" of the root.
pub fn parent(path: &str) -> &str {
    if path == "/" { "" } else { up_to_slash(path, path.len()) }
}

/// The ancestor that ends before the last slash within the first bytes.
fn up_to_slash(path: &str, within: usize) -> &str {
    match path.as_bytes()[..within].iter().rposition(|byte| *byte == b'/') {
        Some(0) if path.len() > 1 => "/",
        Some(slash) => &path[..slash],
        None => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::hash::Seed;
    use std::hash::BuildHasher;

    fn above(keys: &[&str], path: &str) -> Vec<String> {
        let keys: BTreeMap<&str, ()> = keys.iter().map(|key| (*key, ())).collect();
        at_or_above(&keys, path).map(str::to_owned).collect()
    }

    #[test]
    fn ancestors_and_no_neighbours() {
        let keys = ["/", "/a", "/a-b", "/a/b", "/a/b/c/d", "/b", "/ä"];
        assert_eq!(above(&keys, "/a/b/c"), ["/a/b", "/a", "/"]);
        assert_eq!(above(&keys, "/a-b/x"), ["/a-b", "/"]);
        assert_eq!(above(&keys, "/ab"), ["/"]);
        assert_eq!(above(&keys, "/ö"), ["/"], "its first byte is that of ä");
        assert_eq!(above(&keys, "/"), ["/"]);
        assert_eq!(above(&["/a/b"], "/a"), [""; 0]);
        assert_eq!(above(&[], "/a"), [""; 0]);
    }

    /// Against a look at each ancestor, for paths of few letters.
    #[test]
    fn the_same_as_looking_at_each() {
        let pick = |n: u64| {
            let mut dice = Seed(3, 5).hash_one(n);
            let mut path = String::new();
            while !dice.is_multiple_of(5) && path.len() < 12 {
                path += ["/a", "/b", "/a-", "/ä"][(dice >> 8) as usize % 4];
                dice = Seed(7, 9).hash_one(dice);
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
            assert_eq!(above(&keys, &path), expected, "{keys:?} above {path}");
        }
    }
}
