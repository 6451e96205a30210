//! Checks that each page of the manual can be found: from the index, in an installation, and from
//! the messages and alerts that name it.

use super::{INDEX, is_word_char, link_resolves, read};

const CONTENTS: &str = "conf/docs/README.md";
const UPGRADING: &str = "conf/docs/reference/upgrading.md";

fn pages() -> impl Iterator<Item = &'static str> {
    let files = INDEX.files.iter().map(String::as_str);
    files.filter(|file| file.starts_with("conf/docs/") && file.ends_with(".md"))
}

/// The pages and sections that a text names, relative to the index, as in `guide/use.md#a`.
fn mentions(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c| !is_word_char(c) && !['/', '#'].contains(&c)).filter_map(|word| {
        let start = word.find("guide/").or_else(|| word.find("reference/"))?;
        Some(word[start..].trim_end_matches('.')).filter(|path| path.contains(".md"))
    })
}

#[test]
fn each_page_is_in_the_index_and_installed() {
    let (contents, installed) = (read(CONTENTS), read("src/tools/operations/installation.rs"));
    for page in pages().filter(|page| *page != CONTENTS) {
        let link = format!("]({})", page.trim_start_matches("conf/docs/"));
        assert!(contents.contains(&link), "{CONTENTS} lacks {page}");
        assert!(installed.contains(&format!("\"{page}\"")), "install.rs lacks {page}");
    }
}

#[test]
fn sections_that_messages_and_alerts_name_exist() {
    let is_code = |file: &&String| !file.ends_with(".md") && !file.starts_with("tests/documents/");
    for file in INDEX.files.iter().filter(is_code) {
        for section in mentions(&read(file)) {
            assert!(link_resolves(CONTENTS, section), "{file}: the manual lacks {section}");
        }
    }
    let rules = read("conf/monitoring/alerts.yml");
    assert_eq!(mentions(&rules).count(), rules.matches("- alert:").count(), "one for each alert");
}

/// Operators keep the rules of a release loaded after an upgrade.
#[test]
fn sections_that_released_alert_rules_name_exist() {
    let sections = [
        "guide/back-up.md#monitor-the-backup",
        "guide/runbooks.md#a-disk-is-full",
        "guide/runbooks.md#a-server-is-down",
        "guide/runbooks.md#memory-is-full",
        "guide/runbooks.md#no-server-is-ready",
        "guide/runbooks.md#requests-are-slow",
        "guide/runbooks.md#there-is-no-quorum",
        "guide/secure.md#renew-the-certificates",
        "reference/failover.md#failure-detection",
        "reference/membership.md#transfer-leadership",
        "reference/migration.md#the-forwarder",
        "reference/monitoring.md#alerts",
        "reference/monitoring.md#blocked-quorum-ports",
        "reference/monitoring.md#stalled-disks",
        "reference/recovery.md#recovering-members",
        "reference/recovery.md#set-aside-files",
        "reference/second-site.md#after-later-data-ignored-or-writes-discarded",
        "reference/tls.md#certificate-rotation",
        "reference/troubleshooting.md#clients",
        "reference/troubleshooting.md#disk-space-and-latency",
        "reference/troubleshooting.md#dynamic-reconfiguration",
    ];
    for section in sections {
        assert!(link_resolves(CONTENTS, section), "the manual lacks {section}");
    }
}

#[test]
fn only_the_page_on_upgrading_names_earlier_releases() {
    let current: u32 = env!("CARGO_PKG_VERSION_MINOR").parse().unwrap();
    for page in pages().chain(["conf/docker/README.md"]).filter(|page| *page != UPGRADING) {
        let text = read(page);
        for release in (1..current).map(|minor| format!(" 0.{minor}.0")) {
            assert!(!text.contains(&release), "{page} names{release}");
        }
    }
}
