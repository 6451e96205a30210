//! `ironkeeper backup`. `take` fills a backup directory, and `follow` repeats its steps.

mod follow;
mod lineage;
mod rollover;
mod status;
mod take;

use crate::base::duration::{DAY, parse_duration};
use crate::cli::program::{Arguments, Opt, Subcommand, UsageError};
use crate::client::security;
use crate::tools::console::output::Report;
use crate::tools::operations::backups::{directory, guarded};
use crate::tools::remote::{self, DRY_RUN, Remote};

pub(super) const SUBCOMMAND: Subcommand = Subcommand {
    name: "backup",
    summary: "take an incremental backup of a running server",
    forms: &["DIR"],
    examples: &[
        "ironkeeper backup /backups/zookeeper --follow --server zoo1,zoo2,zoo3 --user backup",
    ],
    description: "\
Saves a snapshot in DIR, and on later runs the transactions since the previous one.
Verifies them by replaying them, and prints the restore points that DIR holds.
Needs the AdminServer of any member. Safe to run from a timer. Log in with the
backup account (admin.backupPasswordDigest), or as a superuser.

With --follow, keeps running, and saves every write within 2 s. Name all members.",
    options: &[
        Opt::flag("", "follow", "back up continuously, until SIGTERM or SIGINT"),
        Opt::value(
            "",
            "keep",
            "DURATION",
            "keep restore points for this long, such as 12h or 30d, or 'all' (default: 7d)",
        ),
        Opt::value(
            "",
            "alert-after",
            "DURATION",
            "raise an alert if the backup falls this far behind (default: 1m with --follow)",
        ),
        DRY_RUN,
    ],
    run: |arguments| remote::run(arguments, backup),
    ..remote::COMMAND
};

const DEFAULT_KEEP: i64 = 7 * DAY;

fn backup(arguments: &Arguments) -> remote::Result<Report> {
    let dir = directory(arguments)?;
    let options = backup_options(arguments)?;
    let is_dry_run = arguments.has(DRY_RUN.long);
    if is_dry_run || !arguments.has("follow") {
        let take = if is_dry_run { take::dry_run } else { take::run };
        return guarded(arguments, |_| {
            let remote = Remote::new(arguments)?;
            // An attempt continues from what the previous one has committed.
            remote.election().retry(|| Ok(take(&remote, &dir, options)?))
        });
    }
    // That is possible only before the first thread starts.
    security::apply_system_properties();
    let stop = follow::Stop::on_signal().map_err(remote::Error::failed)?;
    let user = arguments.value("user");
    guarded(arguments, |_| Ok(follow::run(Remote::new(arguments)?, user, &dir, options, &stop)?))
}

fn backup_options(arguments: &Arguments) -> Result<take::Options, UsageError> {
    let keep = match arguments.value("keep").as_deref() {
        None => DEFAULT_KEEP,
        Some("all") => i64::MAX,
        Some(text) => parse_duration(text).ok_or_else(|| {
            UsageError::invalid("--keep", text, "expected a duration such as 12h or 30d, or 'all'")
        })?,
    };
    let parse = |text: String| {
        let invalid =
            || UsageError::invalid("--alert-after", &text, "expected a duration such as 1h");
        parse_duration(&text).ok_or_else(invalid)
    };
    let alert_after = arguments.value("alert-after").map(parse).transpose()?;
    Ok(take::Options { keep, alert_after })
}
