//! `ironkeeper snapshot-compare`, which `zkSnapshotComparer.sh` runs: lists the differences between
//! two snapshots. Java: `SnapshotComparer`.

use std::collections::HashMap;
use std::io::{self, BufRead, Write};
use std::path::Path;
use std::process::ExitCode;
use std::time::Instant;

use crate::cli::program::{Arguments, Grammar, Opt, Subcommand, UsageError};
use crate::tools::commands::snapshots;
use crate::tools::console::stdout::print;
use crate::tree::{DataTree, NodeId};

pub(crate) const SUBCOMMAND: Subcommand = Subcommand {
    name: "snapshot-compare",
    summary: "compare two snapshots",
    forms: &["-l FILE -r FILE OPTIONS"],
    examples: &["ironkeeper snapshot-compare -l snapshot.1a2b -r snapshot.3c4d -b 1000 -n 10"],
    description: "\
Compares two snapshots level by level, and lists the subtrees whose data size or
znode count differs by more than a threshold. -l, -r, -b and -n are required.",
    options: &[
        Opt::value("l", "left", "FILE", "the first snapshot"),
        Opt::value("r", "right", "FILE", "the second snapshot"),
        Opt::value("b", "bytes", "BYTES", "threshold for the difference in data size"),
        Opt::value("n", "nodes", "COUNT", "threshold for the difference in znode count"),
        Opt::flag("d", "debug", "also list the subtrees within both thresholds"),
        Opt::flag("i", "interactive", "prompt for the depth or path to compare next"),
    ],
    grammar: Grammar::Toolkit { optional_dashes: true },
    run: |arguments| Options::new(arguments).map(|options| compare_files(&options)),
    ..Subcommand::DEFAULT
};

#[derive(Debug)]
struct Options {
    left: String,
    right: String,
    bytes: i64,
    nodes: i64,
    debug: bool,
    interactive: bool,
}

impl Options {
    fn new(arguments: &Arguments) -> Result<Self, UsageError> {
        arguments.exactly([])?;
        let required = |name: &'static str| {
            arguments.value(name.trim_start_matches('-')).ok_or(UsageError::Missing(name))
        };
        let threshold = |name| {
            let text = required(name)?;
            text.parse().map_err(|_| UsageError::invalid(name, &text, "expected an integer"))
        };
        Ok(Self {
            left: required("--left")?,
            right: required("--right")?,
            bytes: threshold("--bytes")?,
            nodes: threshold("--nodes")?,
            debug: arguments.has("debug"),
            interactive: arguments.has("interactive"),
        })
    }
}

fn compare_files(options: &Options) -> ExitCode {
    print(|out| {
        writeln!(out, "Successfully parsed options!")?;
        let (Some(left), Some(right)) =
            (Side::load(&options.left, out)?, Side::load(&options.right, out)?)
        else {
            return Err(io::ErrorKind::InvalidInput.into());
        };
        writeln!(out, "{}\n{}", left.summary(), right.summary())?;
        Comparison { left, right, options }.run(out)
    })
}

/// A znode, with the data size of its subtree and the number of its descendants.
#[derive(Debug, Clone)]
struct Subtree {
    path: String,
    bytes: i64,
    nodes: i64,
}

/// One snapshot: its znodes by level, each level sorted by path.
struct Side {
    levels: Vec<Vec<Subtree>>,
    /// The level of each path, and its index in that level.
    positions: HashMap<String, (usize, usize)>,
}

impl Side {
    fn load(file: &str, out: &mut dyn Write) -> io::Result<Option<Self>> {
        let start = Instant::now();
        let Some(tree) = snapshots::load(file) else { return Ok(None) };
        let name = Path::new(file).file_name().unwrap_or_default().to_string_lossy();
        let seconds = start.elapsed().as_secs_f64();
        writeln!(out, "Deserialized snapshot in {name} in {seconds:.6} seconds")?;
        let start = Instant::now();
        let mut side = Self { levels: Vec::new(), positions: HashMap::new() };
        side.add(&tree, tree.root(), String::new(), 0);
        side.sort();
        writeln!(out, "Processed data tree in {:.6} seconds", start.elapsed().as_secs_f64())?;
        Ok(Some(side))
    }

    /// Adds a subtree. Returns its data size and the number of descendants.
    fn add(&mut self, tree: &DataTree, id: NodeId, path: String, level: usize) -> (i64, i64) {
        let (mut bytes, mut nodes) = (tree.node(id).data_len() as i64, 0);
        for child in tree.child_ids(id) {
            let child_path = format!("{path}/{}", tree.node(child).name());
            let below = self.add(tree, child, child_path, level + 1);
            bytes += below.0;
            nodes += below.1 + 1;
        }
        if self.levels.len() <= level {
            self.levels.resize(level + 1, Vec::new());
        }
        self.levels[level].push(Subtree { path, bytes, nodes });
        (bytes, nodes)
    }

    fn sort(&mut self) {
        for (level, subtrees) in self.levels.iter_mut().enumerate() {
            subtrees.sort_by(|a, b| a.path.cmp(&b.path));
            let positions = subtrees.iter().enumerate();
            self.positions.extend(positions.map(|(n, subtree)| (subtree.path.clone(), (level, n))));
        }
    }

    fn summary(&self) -> String {
        let root = &self.levels[0][0];
        let mut text = format!(
            "Node count: {}\nTotal size: {}\nMax depth: {}\n",
            root.nodes + 1,
            root.bytes,
            self.levels.len()
        );
        for (level, subtrees) in self.levels.iter().enumerate() {
            text += &format!("Count of nodes at depth {level}: {}\n", subtrees.len());
        }
        text
    }

    fn level(&self, level: usize) -> Vec<&Subtree> {
        self.levels.get(level).into_iter().flatten().collect()
    }

    /// Returns `None` if the znode does not exist.
    fn children(&self, path: &str) -> Option<Vec<&Subtree>> {
        let (level, _) = self.positions.get(path)?;
        let is_child = |subtree: &&Subtree| {
            subtree.path.rsplit_once('/').is_some_and(|(parent, _)| parent == path)
        };
        Some(self.level(level + 1).into_iter().filter(is_child).collect())
    }
}

struct Comparison<'a> {
    left: Side,
    right: Side,
    options: &'a Options,
}

impl Comparison<'_> {
    fn run(&self, out: &mut dyn Write) -> io::Result<()> {
        let depth = self.left.levels.len().max(self.right.levels.len());
        if self.options.interactive {
            self.prompt(depth, out)?;
        } else {
            self.print_thresholds(out)?;
            (0..depth).try_for_each(|level| self.compare_level(level, out))?;
        }
        writeln!(out, "All layers compared.")
    }

    fn prompt(&self, depth: usize, out: &mut dyn Write) -> io::Result<()> {
        let mut level = 0;
        while level < depth {
            writeln!(out, "Current depth is {level}")?;
            writeln!(out, "Press Enter for this depth, or type a depth or an absolute path.")?;
            out.flush()?;
            let mut input = String::new();
            if io::stdin().lock().read_line(&mut input)? == 0 {
                return Ok(());
            }
            let input = input.trim_end_matches(['\r', '\n']);
            self.print_thresholds(out)?;
            if input.starts_with('/') {
                self.compare_below(input, out)?;
            } else if input.is_empty() {
                self.compare_level(level, out)?;
                level += 1;
            } else if let Some(chosen) = input.parse().ok().filter(|chosen| *chosen < depth) {
                level = chosen;
                self.compare_level(level, out)?;
            } else {
                let max = depth - 1;
                writeln!(out, "Input {input} is not valid. Depth must be in range [0, {max}].")?;
            }
            writeln!(out)?;
        }
        Ok(())
    }

    fn print_thresholds(&self, out: &mut dyn Write) -> io::Result<()> {
        let (bytes, nodes) = self.thresholds();
        writeln!(
            out,
            "Printing analysis for nodes difference larger than {bytes} bytes or node count \
             difference larger than {nodes}."
        )
    }

    fn thresholds(&self) -> (i64, i64) {
        (self.options.bytes, self.options.nodes)
    }

    fn compare_level(&self, level: usize, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "Analysis for depth {level}")?;
        self.compare(&self.left.level(level), &self.right.level(level), out)
    }

    fn compare_below(&self, path: &str, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "Analysis for node {path}")?;
        let key = if path == "/" { "" } else { path };
        match (self.left.children(key), self.right.children(key)) {
            (None, None) => {
                writeln!(out, "Path {path} is neither found in left tree nor right tree.")
            }
            (left, right) => {
                self.compare(&left.unwrap_or_default(), &right.unwrap_or_default(), out)
            }
        }
    }

    /// Both lists must be sorted by path.
    fn compare(
        &self,
        mut left: &[&Subtree],
        mut right: &[&Subtree],
        out: &mut dyn Write,
    ) -> io::Result<()> {
        loop {
            match (left.first(), right.first()) {
                (None, None) => return Ok(()),
                (Some(a), Some(b)) if a.path == b.path => {
                    self.print_delta(a, b, out)?;
                    (left, right) = (&left[1..], &right[1..]);
                }
                (Some(a), b) if b.is_none_or(|b| a.path < b.path) => {
                    self.print_unmatched("left", a, out)?;
                    left = &left[1..];
                }
                (_, Some(b)) => {
                    self.print_unmatched("right", b, out)?;
                    right = &right[1..];
                }
                (Some(_), None) => unreachable!("matched by the guard above"),
            }
        }
    }

    fn prints_filtered(&self) -> bool {
        self.options.debug || self.options.interactive
    }

    fn print_unmatched(
        &self,
        side: &str,
        subtree: &Subtree,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        let Subtree { path, bytes, nodes } = subtree;
        let (max_bytes, max_nodes) = self.thresholds();
        if *bytes > max_bytes || *nodes > max_nodes {
            writeln!(
                out,
                "Node {path} found only in {side} tree. Descendant size: {bytes}. Descendant \
                 count: {nodes}"
            )
        } else if self.prints_filtered() {
            writeln!(out, "Filtered {side} node {path} of size {bytes}")
        } else {
            Ok(())
        }
    }

    fn print_delta(&self, left: &Subtree, right: &Subtree, out: &mut dyn Write) -> io::Result<()> {
        let (bytes, nodes) = (right.bytes - left.bytes, right.nodes - left.nodes);
        let (max_bytes, max_nodes) = self.thresholds();
        let path = &left.path;
        if bytes.abs() > max_bytes || nodes.abs() > max_nodes {
            writeln!(
                out,
                "Node {path} found in both trees. Delta: {bytes} bytes, {nodes} descendants"
            )
        } else if self.prints_filtered() {
            let (left, right) = (left.bytes, right.bytes);
            writeln!(out, "Filtered node {path} of left size {left}, right size {right}")
        } else {
            Ok(())
        }
    }
}
