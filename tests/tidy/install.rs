//! `cargo install --locked --git URL` must work without a package name. Cargo searches the whole
//! repository, and fails if more than one package has a binary.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::{repository_files, root};

/// Commits the working tree's manifests and Rust sources to a new repository.
fn commit_working_tree(repository: &Path) {
    let is_input = |path: &&String| [".rs", ".toml", ".lock"].iter().any(|e| path.ends_with(e));
    for path in repository_files().iter().filter(is_input) {
        let copy = repository.join(path);
        fs::create_dir_all(copy.parent().unwrap()).unwrap();
        fs::copy(root().join(path), copy).unwrap();
    }
    let script = "git init -q && git add . && \
                  git -c user.name=test -c user.email=test@example.com commit -qm test";
    // No user configuration, and no GIT_DIR when this runs from a hook.
    let mut git = Command::new("sh");
    git.env_clear().env("PATH", std::env::var_os("PATH").unwrap_or_default());
    assert!(git.args(["-c", script]).current_dir(repository).status().unwrap().success());
}

/// The destination is occupied in advance. Cargo notices that after it has selected the package
/// and before it resolves or builds anything, so the test needs neither time nor a registry.
#[test]
fn cargo_install_from_git_selects_the_server() {
    let dir = std::env::temp_dir().join(format!("ironkeeper-install-{}", std::process::id()));
    let (repository, prefix) = (dir.join("repository"), dir.join("prefix"));
    commit_working_tree(&repository);
    fs::create_dir_all(prefix.join("bin")).unwrap();
    fs::write(prefix.join("bin/ironkeeper"), "").unwrap();
    let output = Command::new(env!("CARGO"))
        .args(["install", "--locked", "--git", &format!("file://{}", repository.display())])
        .args(["--no-track", "--color", "never", "--root"])
        .arg(&prefix)
        .env("CARGO_HOME", dir.join("cargo"))
        .env("CARGO_NET_OFFLINE", "false")
        .output()
        .unwrap();
    fs::remove_dir_all(&dir).unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(stderr.contains("binary `ironkeeper` already exists in destination"), "{stderr}");
}
