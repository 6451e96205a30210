//! The `zookeeper-env.sh` with which our scripts take the place of Java's launcher. It names the
//! operator's files and variables instead of copying their values, so later edits apply.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fmt, fs, io};

use crate::storage::disk::{self, RealDisk};
use crate::tools::host::running::{self, Setup, direct_path};
use crate::tools::host::{environment, owner};

/// Where an installation has the file.
pub const DIR: &str = "etc/adopted";
const KAFKA_VARIABLES: [&str; 5] =
    ["KAFKA_HEAP_OPTS", "KAFKA_JVM_PERFORMANCE_OPTS", "KAFKA_JMX_OPTS", "KAFKA_OPTS", "EXTRA_ARGS"];
const PULSAR_VARIABLES: [&str; 3] = ["PULSAR_EXTRA_OPTS", "PULSAR_MEM", "PULSAR_GC"];

#[derive(Clone)]
pub struct Launcher {
    pub config_dir: PathBuf,
    pub working_dir: PathBuf,
    /// Variables that apply unless the environment sets them.
    pub defaults: Vec<(&'static str, PathBuf)>,
    /// Sourced before `java.env`.
    pub files: Vec<PathBuf>,
    /// JVM options without whitespace or secrets, of the lowest precedence.
    pub flags: Vec<String>,
    /// The variables that hold JVM options, besides Apache's.
    pub variables: Vec<String>,
    /// Run before the files are sourced.
    pub commands: Vec<String>,
}

impl Launcher {
    pub fn new(config: &Path, working_dir: &Path) -> Self {
        Self::with_config_dir(config, working_dir, disk::parent(config))
    }

    fn with_config_dir(config: &Path, working_dir: &Path, config_dir: &Path) -> Self {
        Self {
            config_dir: config_dir.into(),
            working_dir: working_dir.into(),
            defaults: vec![("ZOOCFG", config.into())],
            files: vec![config_dir.join("zookeeper-env.sh")],
            flags: Vec::new(),
            variables: Vec::new(),
            commands: Vec::new(),
        }
    }

    /// Proposes the sources of the launcher that seems to have started Java. The caller must
    /// compare the result with the running server.
    pub fn of(java: &Setup) -> Self {
        let config = java.config_file();
        // Apache's scripts put their configuration directory on the class path.
        let entries = running::class_path(&java.options.jvm_options, &java.variables);
        let directory_with = |names: &[&str]| {
            let mut dirs = entries.iter().map(|entry| java.working_dir.join(entry));
            dirs.find(|dir| names.iter().any(|name| dir.join(name).is_file()))
        };
        let config_dir = directory_with(&environment::FILES)
            .or_else(|| directory_with(&["logback.xml"]))
            .unwrap_or(disk::parent(&config).into());
        let mut launcher = Self::with_config_dir(&config, &java.working_dir, &config_dir);
        let debian = config_dir.join("environment");
        if java.config.property("kafka.logs.dir").is_some() {
            launcher.variables.extend(KAFKA_VARIABLES.map(String::from));
        } else if java.config.property("pulsar.log.dir").is_some() {
            launcher.defaults.push(("PULSAR_HOME", java.working_dir.clone()));
            launcher.files.push(java.working_dir.join("conf/pulsar_env.sh"));
            launcher.variables.extend(PULSAR_VARIABLES.map(String::from));
        } else if debian.is_file() {
            launcher.files.extend([debian, "/etc/default/zookeeper".into()]);
            launcher.variables.push("JAVA_OPTS".into());
        }
        launcher
            .defaults
            .extend(java.variables.get("ZOOPIDFILE").map(|file| ("ZOOPIDFILE", file.into())));
        launcher
    }

    fn text(&self, dir: &Path) -> String {
        // The operator's, and the one that `member join` writes.
        let last = ["java.env".into(), dir.join("java.env")];
        let word = |path: &PathBuf| quoted(direct_path(path));
        let files = Vec::from_iter(self.files.iter().chain(&last).map(word));
        let mut lines = vec![
            "# Written by IronKeeper: where the Java server's launcher took its settings from."
                .to_owned(),
            format!("ZOOCFGDIR={}", word(&self.config_dir)),
            format!("ZOO_WORKING_DIR={}", word(&self.working_dir)),
            format!("ZOO_JAVA_FILES=({})", files.join(" ")),
            format!("ZOO_JAVA_VARIABLES=({})", self.variables.join(" ")),
            format!("ZOO_JAVA_FLAGS={}", quoted(self.flags.join(" "))),
        ];
        for (name, value) in &self.defaults {
            lines.push(format!("[ -n \"${name}\" ] || export {name}={}", word(value)));
        }
        lines.extend_from_slice(&self.commands);
        lines.join("\n") + "\n"
    }

    /// Returns the directory to give the scripts as their configuration directory.
    pub fn write(&self, installation: &Path) -> io::Result<PathBuf> {
        let dir = installation.join(DIR);
        fs::create_dir_all(&dir)?;
        disk::write_atomically(
            &RealDisk,
            &dir.join("zookeeper-env.sh"),
            self.text(&dir).as_bytes(),
        )?;
        Ok(dir)
    }
}

/// One word for the shell.
pub fn quoted(text: impl AsRef<Path>) -> String {
    format!("'{}'", text.as_ref().to_string_lossy().replace('\'', r"'\''"))
}

#[derive(Debug)]
pub struct UnsafeDirectory(PathBuf);

impl fmt::Display for UnsafeDirectory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.0.display();
        write!(f, "Unsafe directory: another user can change {path}. Install where only root can")
    }
}

impl std::error::Error for UnsafeDirectory {}

/// Root executes the installation's files, so no other user may be able to replace them.
pub fn check_directory(installation: &Path) -> Result<(), UnsafeDirectory> {
    if owner::effective_uid() != 0 {
        return Ok(());
    }
    let named = ["bin", "libexec", "target", DIR].map(|name| installation.join(name));
    let named = Vec::from_iter(named.iter().flat_map(|path| path.ancestors()));
    let resolved = Vec::from_iter(named.iter().flat_map(fs::canonicalize));
    for path in named.into_iter().chain(resolved.iter().flat_map(|path| path.ancestors())) {
        let Ok(file) = path.symlink_metadata() else { continue };
        let is_shared = match owner::Sharing::of(&file) {
            owner::Sharing::None | owner::Sharing::Group(0) => false,
            owner::Sharing::Group(_) | owner::Sharing::Everybody => true,
        };
        // In a sticky directory, another user could create the next component first.
        let next = installation.ancestors().find(|ancestor| ancestor.parent() == Some(path));
        let is_open = file.is_dir() && file.mode() & 0o002 != 0 && !next.is_some_and(Path::exists);
        if owner::Owner::of(&file).is_some() || is_shared || is_open {
            return Err(UnsafeDirectory(path.into()));
        }
    }
    Ok(())
}
