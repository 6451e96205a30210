//! What documents name exists: what they link to; and, in backticks or blocks of code, files,
//! commands, settings, and names in the code. What does not exist stands there without backticks.
//! And what the manual has in blocks, a test types or reads.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;

use ironkeeper::config::parse_jaas;
use ironkeeper::config::table::{self, FAMILIES, IGNORED};

/// A document that speaks of files with such names means ours.
const KINDS: [&str; 8] = [".rs", ".md", ".py", ".sh", ".yml", ".cfg", ".txt", ".java"];
const FOLDERS: [&str; 4] = ["bin/", "conf/", "src/", "tests/"];
/// They follow pages of the manual, whose names they have.
const READERS: [&str; 2] = ["tests/interop/test_manual.py", "tests/docker/test_docker.py"];

/// What there is to be named.
struct Known {
    files: Vec<String>,
    /// Files and folders, each with a `/` before it.
    paths: BTreeSet<String>,
    /// Names in all files but documents.
    names: BTreeSet<String>,
    settings: Vec<&'static str>,
    /// What `ironkeeper help` says.
    usage: String,
}

static KNOWN: LazyLock<Known> = LazyLock::new(|| {
    let list = ["ls-files", "-z", "--cached", "--others", "--exclude-standard"];
    let list = output(Command::new("git").args(list));
    let there = |file: &&str| root().join(file).is_file();
    let files: Vec<String> = list.split('\0').filter(there).map(str::to_owned).collect();
    let (mut paths, mut names) = (BTreeSet::new(), BTreeSet::new());
    for file in &files {
        paths.extend(Path::new(file).ancestors().map(|path| format!("/{}", path.display())));
        let is_code = !file.ends_with(".md") && !file.starts_with("tests/golden/");
        if is_code && file != "tests/documents/main.rs" {
            names.extend(words(&read(file)).map(|name| name.trim_matches(['.', '-']).to_owned()));
        }
    }
    let families = FAMILIES.iter().map(|(family, _)| *family);
    let settings = table::all().map(|setting| setting.name).chain(families);
    Known {
        files,
        paths,
        names,
        settings: settings.chain(IGNORED.iter().copied()).collect(),
        usage: output(Command::new(env!("CARGO_BIN_EXE_ironkeeper")).arg("help")),
    }
});

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// The text of a file; empty if it has none.
fn read(file: &str) -> String {
    fs::read_to_string(root().join(file)).unwrap_or_default()
}

fn output(command: &mut Command) -> String {
    let out = command.current_dir(root()).output().unwrap();
    assert!(out.status.success(), "{command:?}: {}", String::from_utf8_lossy(&out.stderr));
    String::from_utf8(out.stdout).unwrap()
}

fn is_of_word(c: char) -> bool {
    c.is_ascii_alphanumeric() || ['_', '.', '-'].contains(&c)
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c| !is_of_word(c))
}

/// Whether a word can only be a name: `syncLimit`, `leader.nodelay`, `max_latency`.
fn is_coined(word: &str) -> bool {
    word.as_bytes().windows(2).any(|pair| {
        let after_small = pair[1].is_ascii_uppercase() || pair[1] == b'.';
        pair[1] == b'_' || (pair[0].is_ascii_lowercase() && after_small)
    })
}

/// Whether a name is a pattern's, in which `*` stands for anything.
fn is_meant(pattern: &str, name: &str) -> bool {
    let has_all = || pattern.split('*').all(|part| name.contains(part));
    pattern == name || (pattern.contains('*') && has_all())
}

/// The anchors of a document's headings.
fn anchors(text: &str) -> impl Iterator<Item = String> {
    text.lines().filter(|line| line.starts_with('#')).map(|line| {
        let heading = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        heading.chars().filter(|c| c.is_alphanumeric() || ['-', '_'].contains(c)).collect()
    })
}

impl Known {
    /// Whether there is such a file or folder, seen from wherever.
    fn has_path(&self, path: &str) -> bool {
        let end = format!("/{}", path.trim_end_matches('/'));
        self.paths.iter().any(|known| known.ends_with(&end) || is_meant(path, known))
    }

    fn has_name(&self, name: &str) -> bool {
        let setting = name.strip_prefix("zookeeper.").unwrap_or(name);
        self.names.contains(name)
            || self.settings.iter().any(|known| is_meant(known, setting))
            || (name.contains('*') && self.names.iter().any(|known| is_meant(name, known)))
    }

    /// What is wrong with a document.
    fn complaints(&self, document: &str, text: &str) -> Vec<String> {
        let mut found = Vec::new();
        let mut is_code = false;
        for (i, line) in text.lines().enumerate() {
            let mut complain = |what: String| found.push(format!("{document}:{}: {what}", i + 1));
            if line.starts_with("```") {
                is_code = !is_code;
            } else if is_code {
                self.commands(line).into_iter().for_each(complain);
            } else {
                let spans = line.split('`').skip(1).step_by(2);
                spans.clone().flat_map(|span| self.commands(span)).for_each(&mut complain);
                let names = spans.filter_map(|span| span.split(['=', '(']).next());
                let names = names.filter(|name| !self.exists(name.trim_start_matches("-D")));
                names.for_each(|name| complain(format!("nothing is called {name}")));
                let links = line.split("](").skip(1).filter_map(|rest| rest.split(')').next());
                let broken = links.filter(|link| !leads(document, link));
                broken.for_each(|link| complain(format!("{link} leads nowhere")));
            }
        }
        found
    }

    /// Whether there is a file, a setting or something in the code that is called so; true, too, of
    /// what is no such name.
    fn exists(&self, name: &str) -> bool {
        let is_one = |c| is_of_word(c) || ['/', '*', ':'].contains(&c);
        if name.starts_with(['/', '.', '-'])
            || FOLDERS.iter().any(|top| name.starts_with(top))
            || !name.chars().all(is_one)
        {
            return true;
        }
        let in_folder = |(folder, _)| self.has_path(folder);
        if KINDS.iter().any(|kind| name.ends_with(kind))
            || name.split_once('/').is_some_and(in_folder)
        {
            return self.has_path(name);
        }
        let mut parts = name.split("::");
        parts.all(|part| !(is_coined(part) || name.contains("::")) || self.has_name(part))
    }

    /// What is wrong with the commands in a line: files, and the first argument of each.
    fn commands(&self, line: &str) -> Vec<String> {
        let mut found = Vec::new();
        let words: Vec<&str> = line.split(" #").next().unwrap().split_whitespace().collect();
        for (i, word) in words.iter().enumerate() {
            if FOLDERS.iter().any(|folder| word.starts_with(folder)) && !self.has_path(word) {
                found.push(format!("there is no {word}"));
            }
            let next =
                words.get(i + 1).and_then(|next| next.split(['=', ';']).next()).unwrap_or_default();
            let takes_it = match *word {
                "ironkeeper" => self.usage.contains(&format!("\n  {next}")),
                "--test" => {
                    self.has_path(&format!("tests/{next}.rs"))
                        || self.has_path(&format!("tests/{next}/main.rs"))
                }
                script => self.takes(script, next),
            };
            // Those in capitals stand for others.
            if next.starts_with(|c: char| c.is_ascii_lowercase() || c == '-') && !takes_it {
                found.push(format!("{word} knows no {next}"));
            }
        }
        found
    }

    /// Whether a word is no script of ours, or one that speaks of such an argument. Those of
    /// zkCli.sh are the program's.
    fn takes(&self, word: &str, argument: &str) -> bool {
        let in_bin = format!("bin/{word}");
        let mut files = self.files.iter();
        let Some(file) = files.find(|file| [word, &in_bin].contains(&file.as_str())) else {
            return true;
        };
        let text = read(file);
        file.ends_with("zkCli.sh") || !text.starts_with("#!") || words(&text).any(|w| w == argument)
    }
}

/// Whether a link of a document leads somewhere; those to other places are taken on trust.
fn leads(document: &str, link: &str) -> bool {
    let (file, heading) = link.split_once('#').unwrap_or((link, ""));
    let target = match Path::new(document).parent() {
        Some(folder) if !file.is_empty() => folder.join(file).display().to_string(),
        _ => document.to_owned(),
    };
    let has_heading = || heading.is_empty() || anchors(&read(&target)).any(|it| it == heading);
    link.starts_with("http") || (root().join(&target).exists() && has_heading())
}

#[test]
fn documents_name_what_exists() {
    let documents = KNOWN.files.iter().filter(|file| file.ends_with(".md"));
    let found: Vec<String> = documents.flat_map(|d| KNOWN.complaints(d, &read(d))).collect();
    assert!(found.is_empty(), "documents:\n  {}", found.join("\n  "));
}

/// What no test tries of a document's blocks. `sh on …` has commands and `properties on …` lines of
/// a zoo.cfg, for the readers; `text` has neither. Without a word it is a JAAS file.
fn untried(document: &str, text: &str) -> Vec<String> {
    let is_followed = || READERS.iter().any(|file| read(file).contains(&format!("\"{document}\"")));
    let blocks = text.split("\n```").skip(1).step_by(2).filter_map(|block| block.split_once('\n'));
    let is_tried = |(info, block): &(&str, &str)| match info.split_once(" on ") {
        Some(("sh" | "properties", _)) => is_followed(),
        Some(_) => false,
        None if info.is_empty() => {
            parse_jaas(block, &|_| None).is_ok_and(|sections| !sections.is_empty())
        }
        None => ["text", "text soon"].contains(info),
    };
    let untried = blocks.filter(|block| !is_tried(block));
    untried.map(|(info, block)| format!("{document}: no test tries:\n```{info}\n{block}")).collect()
}

#[test]
fn what_the_manual_says_is_tried() {
    let is_manual = |file: &&String| {
        file.ends_with(".md") && (file.starts_with("conf/") || *file == "README.md")
    };
    let pages = KNOWN.files.iter().filter(is_manual);
    let found: Vec<String> = pages.flat_map(|page| untried(page, &read(page))).collect();
    assert!(found.is_empty(), "{}", found.join("\n"));

    let wrong = ["", "sh", "bash on zoo1", "toml"].map(|info| format!("\n```{info}\nls\n```\n"));
    let nobody_reads = "\n```sh on zoo1\nls\n```\n";
    assert!(wrong.iter().all(|text| untried("README.md", text).len() == 1));
    assert_eq!(untried("tests/README.md", nobody_reads).len(), 1);
    assert_eq!(untried("README.md", nobody_reads).len(), 0);
}

#[test]
fn the_manual_has_all_settings() {
    let settings = output(Command::new(env!("CARGO_BIN_EXE_ironkeeper")).arg("config-reference"));
    let is_same = read("conf/SETTINGS.md") == settings;
    assert!(is_same, "type: target/debug/ironkeeper config-reference > conf/SETTINGS.md");
}

#[test]
fn what_does_not_exist_is_found() {
    let wrong = [
        "[a](tests/nowhere.md)",
        "[a](README.md#nowhere)",
        "[a](#nowhere)",
        "`src/nowhere.rs`",
        "`nowhere.rs`",
        "`wire/nowhere`",
        "`syncLimits=5`",
        "`zookeeper.nowhere`",
        "`leader.nowhere`",
        "`wire::nosuchthing`",
        "`bin/zkServer.sh begin`",
        "`zkServer.sh begin`",
        "`tests/run --short`",
        "`ironkeeper begin`",
        "`cargo test --test nowhere`",
        "```\nbin/nowhere.sh start\n```",
    ];
    for text in wrong {
        assert_eq!(KNOWN.complaints("README.md", text).len(), 1, "{text}");
    }
}
