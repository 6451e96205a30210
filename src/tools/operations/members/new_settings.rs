//! The sources of a new server's settings: a serving member, and the command line.

use super::refusal::HostRefusal;
use super::survey::{Survey, Surveyed};
use super::template::Template;
use crate::base::whitespace::JavaTrim;
use crate::cli::program::{Arguments, UsageError};
use crate::config::{Hostnames, ServerSpec};
use crate::tools::console::input_files::settings_file;
use crate::tools::remote::{Kind, Remote, Result};

/// The settings of a serving member, preferably one that `--server` names.
pub fn fetch_template<'a>(
    remote: &Remote,
    survey: &'a Survey,
) -> Result<(&'a ServerSpec, Template)> {
    let named = remote.servers()?;
    let mut members: Vec<&Surveyed> = survey.serving().collect();
    members.sort_by_key(|surveyed| {
        !surveyed.address.as_ref().is_some_and(|address| address.is_among(&named))
    });
    let mut first_error = None;
    for Surveyed { member, .. } in members {
        match remote.admin(member).and_then(|admin| admin.get("member_settings", &[])) {
            Ok(json) => {
                return Ok((&survey.membership.servers[&member.id], Template::from_json(&json)));
            }
            Err(error) if matches!(error.kind, Kind::Unsupported | Kind::Unreachable) => {
                // Another member may have an IronKeeper AdminServer that can be reached.
                first_error.get_or_insert(error.to_string());
            }
            Err(error) => return Err(error),
        }
    }
    Err(HostRefusal::NoAdminServer(first_error.unwrap_or_default()).into())
}

/// The settings in `--settings`, followed by the operands.
pub fn overrides(arguments: &Arguments) -> std::result::Result<Vec<(String, String)>, UsageError> {
    let setting = |operand: &String| match operand.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.java_trim().to_owned())),
        _ => Err(UsageError::UnexpectedOperand(operand.clone())),
    };
    let file = arguments.value("settings").as_deref().map(read_settings).transpose()?;
    let overrides =
        file.into_iter().flatten().map(Ok).chain(arguments.operands.iter().map(setting));
    overrides.collect()
}

/// Reads a file with the syntax of `zoo.cfg`.
fn read_settings(path: &str) -> std::result::Result<Vec<(String, String)>, UsageError> {
    let (_, entries) =
        settings_file(path).map_err(|error| UsageError::invalid("--settings", path, error))?;
    Ok(entries.into_iter().map(|entry| (entry.key, entry.value.java_trim().to_owned())).collect())
}
