//! The key on a follower or an observer: what it shows to its master, takes from it and reports.

use super::{KeyCore, KeyOutput, ServerView};
use crate::quorum::leader::LinkId;
use crate::wire::session_key::{KeyReport, SessionKey};

/// This server as a learner on one link.
pub(super) struct Uplink {
    link: LinkId,
    has_masters_key: bool,
    last_report: KeyReport,
}

impl KeyCore {
    /// A master of another ensemble is not shown the key.
    pub(super) fn show_key(
        &mut self,
        is_foreign: bool,
        server: &dyn ServerView,
        out: &mut Vec<KeyOutput>,
    ) {
        let Some(master) = server.master().filter(|_| self.is_supported()) else { return };
        let link = master.link;
        let last_report = KeyReport { version: 0, ..self.report(server) };
        out.push(KeyOutput::send_report(link, &last_report));
        if let Some(key) = self.key().filter(|_| !is_foreign) {
            out.push(KeyOutput::send_key(link, key));
        }
        self.uplink = Some(Uplink { link, has_masters_key: false, last_report });
    }

    /// `None` unless the present master has announced support for the key.
    fn uplink(&mut self, server: &dyn ServerView) -> Option<&mut Uplink> {
        let link = server.master()?.link;
        self.uplink.as_mut().filter(|uplink| uplink.link == link)
    }

    pub(super) fn on_masters_key(
        &mut self,
        key: SessionKey,
        server: &dyn ServerView,
        out: &mut Vec<KeyOutput>,
    ) {
        if let Some(uplink) = self.uplink(server) {
            uplink.has_masters_key = true;
            self.adopt(key, server, out);
            self.report_to_master(server, out);
        }
    }

    pub(super) fn on_new_leader(&mut self, server: &dyn ServerView, out: &mut Vec<KeyOutput>) {
        self.begin_role();
        if !self.uplink(server).is_some_and(|uplink| uplink.has_masters_key) {
            self.abandon(server, out);
        }
    }

    /// A version is reported when it is received and again when it is saved, so that a stalled disk
    /// delays only the phases that need this server's file.
    pub(super) fn report_to_master(&mut self, server: &dyn ServerView, out: &mut Vec<KeyOutput>) {
        if self.uplink(server).is_none() {
            return;
        }
        let mut report = self.report(server);
        let Some(uplink) = self.uplink(server) else { return };
        if !uplink.has_masters_key {
            report.version = 0;
        }
        if report != uplink.last_report {
            out.push(KeyOutput::send_report(uplink.link, &report));
            uplink.last_report = report;
        }
    }
}
