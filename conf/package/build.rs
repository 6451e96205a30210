//! Cargo's build script: passes the Git commit to the compiler, and enables `internals` for tests.

use std::env;
use std::path::Path;
use std::process::Command;

const VARIABLE: &str = "IRONKEEPER_COMMIT";

fn main() {
    println!("cargo::rerun-if-env-changed={VARIABLE}");
    let given = env::var(VARIABLE).ok().filter(|commit| !commit.is_empty());
    let commit = given.or_else(checked_out);
    println!("cargo::rustc-env={VARIABLE}={}", commit.as_deref().unwrap_or("unknown"));

    // Cargo has no features for tests alone. A dependency of the crate on itself would enable
    // this one, but the unit tests would then wait for a second build of the crate.
    if !is_release() {
        println!("cargo::rustc-cfg=feature=\"internals\"");
    }
}

fn is_release() -> bool {
    env::var("PROFILE").is_ok_and(|profile| profile == "release")
}

/// Watches the sources instead of Git's files, because each run recompiles the crate. The program
/// therefore names the commit at which its sources were last compiled.
fn checked_out() -> Option<String> {
    // Without its own `.git`, a copy of the sources could be inside another repository.
    if !is_release() || !Path::new(".git").exists() {
        return None;
    }
    for path in ["Cargo.toml", "Cargo.lock", "src", "bin", "conf/docs"] {
        println!("cargo::rerun-if-changed={path}");
    }
    let arguments = ["describe", "--always", "--dirty", "--abbrev=12", "--exclude=*"];
    let output = Command::new("git").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
