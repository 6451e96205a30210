//! Finds import cycles between sibling modules. A module and its descendants may use each other.
//! An import by or from a descendant counts for the sibling that contains it, and re-exports are
//! followed to the module that defines the item.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::source::Source;

/// A module path without `crate`.
type Module<'a> = Vec<&'a str>;

/// For each module, the siblings that it uses, each with the location of one such use.
type Graph<'a> = BTreeMap<Module<'a>, BTreeMap<Module<'a>, String>>;

/// For each module, the names that it imports and the path of each.
struct Imports<'a>(BTreeMap<Module<'a>, BTreeMap<String, String>>);

impl<'a> Imports<'a> {
    /// The module that defines what `path` names in module `from`. Items of other crates resolve
    /// to the module that imports them.
    fn resolve(&self, from: &[&'a str], path: &str) -> Module<'a> {
        let mut module = from.to_vec();
        for segment in path.split("::") {
            match segment {
                "crate" => module.clear(),
                "super" => _ = module.pop(),
                "self" => {}
                name => {
                    let child = [&module[..], &[name]].concat();
                    if let Some(child) = self.0.keys().find(|known| **known == child) {
                        module.clone_from(child);
                        continue;
                    }
                    let import = self.0.get(&module).and_then(|imports| imports.get(name));
                    // `use log::log;` would otherwise resolve to itself forever.
                    let import = import.filter(|path| path.split("::").next() != Some(name));
                    return import.map_or(module.clone(), |path| self.resolve(&module, path));
                }
            }
        }
        module
    }
}

pub fn sibling_graph<'a>(sources: &[&'a Source]) -> Graph<'a> {
    let imports = Imports(sources.iter().map(|s| (s.module(), s.imports())).collect());
    let mut graph = Graph::new();
    for source in sources {
        let from = source.module();
        for (line, path) in source.paths() {
            let to = imports.resolve(&from, &path);
            if let Some(fork) = from.iter().zip(&to).position(|(a, b)| a != b) {
                let edges = graph.entry(from[..=fork].to_vec()).or_default();
                let location = || format!("{}:{line}: {path}", source.path);
                edges.entry(to[..=fork].to_vec()).or_insert_with(location);
            }
        }
    }
    graph
}

/// The modules on the shortest cycle through `start`, beginning and ending with it.
fn shortest_cycle<'g>(graph: &'g Graph<'g>, start: &'g Module<'g>) -> Option<Vec<&'g Module<'g>>> {
    let mut seen = BTreeSet::new();
    let mut routes = VecDeque::from([vec![start]]);
    while let Some(route) = routes.pop_front() {
        for next in graph.get(*route.last()?).into_iter().flat_map(BTreeMap::keys) {
            let route = [&route[..], &[next]].concat();
            if next == start {
                return Some(route);
            }
            if seen.insert(next) {
                routes.push_back(route);
            }
        }
    }
    None
}

/// Describes the shortest cycle through each module, with one import for each of its edges.
pub fn find(sources: &[&Source]) -> Vec<String> {
    let graph = sibling_graph(sources);
    let mut reported = BTreeSet::new();
    let mut found = Vec::new();
    for cycle in graph.keys().filter_map(|start| shortest_cycle(&graph, start)) {
        if reported.insert(cycle.iter().copied().collect::<BTreeSet<_>>()) {
            let names: Vec<String> = cycle.iter().map(|module| module.join("::")).collect();
            let edges = cycle.windows(2).map(|edge| format!("\n    {}", graph[edge[0]][edge[1]]));
            found.push(names.join(" -> ") + &edges.collect::<String>());
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The cycles in a layer `x` with these files.
    fn cycles(files: &[(&str, &str)]) -> Vec<String> {
        let source =
            |&(name, text): &(&str, &str)| Source::new(format!("src/x/{name}.rs"), text.to_owned());
        let sources: Vec<Source> = files.iter().map(source).collect();
        let found = find(&sources.iter().collect::<Vec<_>>());
        found.iter().filter_map(|cycle| cycle.lines().next()).map(str::to_owned).collect()
    }

    #[test]
    fn a_ring_of_siblings_is_a_cycle() {
        let files = [
            ("mod", ""),
            ("a", "use super::b::B;"),
            ("b", "fn f() { crate::x::c::g(); }"),
            ("c", "use super::{a, Own};"),
        ];
        assert_eq!(cycles(&files), ["x::a -> x::b -> x::c -> x::a"]);
    }

    #[test]
    fn re_exports_and_submodules_do_not_hide_a_cycle() {
        let files = [
            ("mod", "pub use a::Inner as A;"),
            ("a", ""),
            ("a/child", "use crate::x::b::B;"),
            ("b", "use super::A;"),
        ];
        assert_eq!(cycles(&files), ["x::a -> x::b -> x::a"]);
    }

    #[test]
    fn parents_and_unit_tests_do_not_make_a_cycle() {
        let files = [
            ("mod", "use a::A;\nuse log::log;"),
            ("a", "use super::{Own, b::B};"),
            ("b", "use super::Own;\n#[cfg(test)]\nmod tests {\n    use crate::x::a::A;\n}"),
        ];
        assert_eq!(cycles(&files), [""; 0]);
    }
}
