//! `ironkeeper install DIRECTORY`. It makes `cargo install` sufficient, and `conf/package/build`
//! packages the result.

use std::path::Path;
use std::process::ExitCode;

use crate::cli::program::{Arguments, Opt, Subcommand, UsageError};
use crate::cli::{err, out};
use crate::tools::host::owner;
use crate::tools::operations::installation::{adopt, install};
use crate::tools::operations::migration;

pub(crate) const SUBCOMMAND: Subcommand = Subcommand {
    name: "install",
    summary: "install the program, scripts and manual",
    forms: &["[--adopt JAVA_DIR] DIRECTORY"],
    examples: &["ironkeeper install /opt/zookeeper"],
    description: "\
Installs the program, launch scripts, sample configuration, systemd unit, manual,
man page and shell completions in DIRECTORY, which is created if necessary. It
writes no conf/zoo.cfg. Its own files are replaced, which is safe while a server
is running. Pages that the manual no longer has are deleted.",
    options: &[Opt::value(
        "",
        "adopt",
        "JAVA_DIR",
        "use the configuration and log directory of this Java installation",
    )],
    run: execute,
    ..Subcommand::DEFAULT
};

fn execute(arguments: &Arguments) -> Result<ExitCode, UsageError> {
    let [directory] = arguments.exactly(["DIRECTORY"])?;
    if let Some(right) = migration::replacement_of(Path::new(directory)) {
        err!(
            "Wrong directory: {directory} is the Java installation of a migrated server. To \
             upgrade that server, run 'ironkeeper install {}'",
            right.display()
        );
        return Ok(ExitCode::FAILURE);
    }
    let is_root = owner::effective_uid() == 0;
    // The server's user must be able to enter the directories.
    if is_root {
        owner::use_default_umask();
    }
    let adopted = match arguments.value("adopt") {
        Some(java) => adopt::run(Path::new(&java), Path::new(directory)),
        None => Ok(()),
    };
    Ok(match adopted.and_then(|()| install(Path::new(directory), &super::table())) {
        Ok(()) => {
            // Root's `zkServer.sh start` would run the server as root, and outside its service.
            if is_root {
                out!("To run a new server as a service: {directory}/docs/guide/set-up.md");
                out!("To upgrade a server: {directory}/docs/reference/upgrading.md");
            } else {
                out!(
                    "To configure a server: copy conf/zoo_sample.cfg to conf/zoo.cfg, and edit it"
                );
                out!("To start a server: {directory}/bin/zkServer.sh start");
            }
            out!("Manual: {directory}/docs/README.md");
            ExitCode::SUCCESS
        }
        Err(error) => {
            err!("Failed to install in {directory}: {error}");
            ExitCode::FAILURE
        }
    })
}
