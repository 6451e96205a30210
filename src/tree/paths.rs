//! Builds the paths of many znodes, without a walk to the root for each of a run of siblings.

use super::node::{NodeId, Znode};

pub(crate) struct Paths<F> {
    path_of: F,
    /// The parent of the last znode, and the length of its path with the slash that follows.
    parent: Option<(NodeId, usize)>,
    path: String,
}

impl<F: Fn(NodeId) -> String> Paths<F> {
    /// `path_of` builds the path of a parent.
    pub fn new(path_of: F) -> Self {
        Self { path_of, parent: None, path: String::new() }
    }

    pub fn of(&mut self, node: &Znode) -> &str {
        let Some(parent) = node.parent() else { return "/" };
        match self.parent {
            Some((last, len)) if last == parent => self.path.truncate(len),
            _ => {
                self.path = (self.path_of)(parent);
                if !self.path.ends_with('/') {
                    self.path.push('/');
                }
                self.parent = Some((parent, self.path.len()));
            }
        }
        self.path.push_str(node.name());
        &self.path
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tree::{TreeBuilder, TreeOptions};
    use crate::wire::StatPersisted;

    #[test]
    fn a_path_does_not_depend_on_the_one_before_it() {
        let all = ["/", "/a", "/a/long", "/a/é", "/a/é/c", "/b", "/b/long"];
        let mut builder = TreeBuilder::new(TreeOptions::default());
        for path in all {
            builder
                .add_node(path.trim_end_matches('/'), None, -1, &StatPersisted::default())
                .unwrap();
        }
        let tree = builder.finish(1, None).unwrap();
        let frozen = tree.freeze();
        // The two name the root differently.
        let (mut of_tree, mut of_frozen) =
            (Paths::new(|id| tree.path_of(id)), Paths::new(|id| frozen.path_of(id)));
        for path in all.into_iter().flat_map(|first| all.map(|second| [first, second])).flatten() {
            let node = tree.node(tree.lookup(path).unwrap());
            assert_eq!([of_tree.of(node), of_frozen.of(node)], [path; 2]);
        }
    }
}
