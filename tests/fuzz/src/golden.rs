//! Seed inputs from the files and conversations recorded from a Java server (`tests/golden`).

use std::fs;
use std::path::{Path, PathBuf};

pub fn golden(path: &str) -> PathBuf {
    let ancestors = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    let tests = ancestors.map(|folder| folder.join("tests/golden")).find(|folder| folder.is_dir());
    tests.expect("tests/golden").join(path)
}

/// The files in a golden directory, sorted so that seeded runs do not depend on the file system.
pub fn list(directory: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(golden(directory)).unwrap();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}

fn unhex(text: &str) -> Vec<u8> {
    let digit = |b: u8| (b as char).to_digit(16).unwrap_or(0) as u8;
    text.as_bytes().chunks_exact(2).map(|p| digit(p[0]) << 4 | digit(p[1])).collect()
}

/// All recorded conversations, each as a sequence of (connection and direction, frame). Frames
/// include their length prefix.
pub fn conversations() -> Vec<Vec<(String, Vec<u8>)>> {
    let read = |path: PathBuf| -> Vec<(String, Vec<u8>)> {
        let text = fs::read_to_string(path).unwrap();
        let frames = text.lines().filter_map(|line| {
            let (label, hex) = line.split_once(' ')?;
            let is_frame = label.len() == 2 && label.ends_with(['<', '>']);
            let hex = hex.split(' ').next()?;
            is_frame.then(|| (label.to_string(), unhex(hex)))
        });
        frames.collect()
    };
    list("wire").into_iter().map(read).collect()
}

pub fn txns() -> Vec<Vec<u8>> {
    let text = fs::read_to_string(golden("tree/txns.hex")).unwrap();
    text.lines().map(|line| unhex(line.split(' ').next_back().unwrap_or(line))).collect()
}

/// The contents of the files in a golden data directory whose names start with `prefix`.
pub fn files(directory: &str, prefix: &str) -> Vec<Vec<u8>> {
    let mut found = Vec::new();
    for path in list(&format!("{directory}/version-2")) {
        if path.file_name().is_some_and(|n| n.to_string_lossy().starts_with(prefix)) {
            found.push(fs::read(path).unwrap());
        }
    }
    found
}
