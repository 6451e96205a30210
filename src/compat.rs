//! Released public paths whose items have moved or been renamed, and released functions that the
//! program no longer calls. Each module here is re-exported, hidden, from the module that had the
//! names. Code in this crate uses the current paths, and so must a test of the server's safety.
//! `tests/golden/public-api.txt` lists everything that must keep compiling.

pub mod root {
    #[doc(hidden)]
    pub use crate::auth::kerberos::{libgssapi as gssapi, login as kerberos};
    #[doc(hidden)]
    pub use crate::base::{backoff, hash, mailbox, metrics, sys};
    #[doc(hidden)]
    pub use crate::transport::stream;
}

pub mod admin {
    pub use crate::admin::AdminContext as Insight;
    pub use crate::admin::words::Words;
    use crate::net::{Clients, FourLetter, FourLetterWord};

    pub fn answerer(insight: Insight) -> Box<dyn FourLetter> {
        Box::new(Words::new(insight.into()))
    }

    impl FourLetter for Words {
        fn answer(&mut self, asked: &FourLetterWord, _: &Clients) -> Vec<u8> {
            self.reply(asked).collect::<String>().into_bytes()
        }
    }

    /// Answers commands by HTTP, unless that is switched off. Java: `JettyAdminServer`.
    pub fn start_http(
        context: &std::sync::Arc<Insight>,
        https: Option<crate::tls::Server>,
    ) -> std::io::Result<Option<crate::transport::Listener>> {
        crate::admin::start_admin_server(context, https, None)
    }
}

pub mod auth {
    pub use crate::auth::AuthSchemes as Registry;
    pub use crate::auth::kerberos::mechanism as gssapi;
}

pub mod backoff {
    use std::time::Instant;

    use crate::base::log_limiter::LogLimiter;

    /// Allows one log message per minute. Its clock starts at the first call.
    #[derive(Debug, Default)]
    pub struct Seldom(Option<(Instant, LogLimiter)>);

    impl Seldom {
        pub fn is_due(&mut self, now: Instant) -> bool {
            let (origin, limiter) = self.0.get_or_insert((now, LogLimiter::per_minute()));
            limiter.allows(now.duration_since(*origin).as_millis() as i64)
        }
    }
}

pub mod boot {
    use crate::replica::Boot;
    use crate::server::boot::{StorageSettings, recover_with};
    use crate::storage::StorageError;
    use crate::storage::recovery::RecoveryStats;
    use crate::tree::{DataTree, Values};

    /// Reads the database, repairing what a crash may have left. Damage is an error.
    pub fn recover(
        settings: &StorageSettings,
        distributed: bool,
    ) -> Result<(DataTree, Boot, RecoveryStats), StorageError> {
        recover_with(settings, distributed, &Values::All)
    }
}

pub mod client_security {
    #[doc(hidden)]
    pub use crate::client::security::apply_system_properties as heed_flags;
}

pub mod commit {
    pub use crate::pipeline::commit::OrderedRead as Read;
}

pub mod config {
    pub use crate::config::PeerRole as Role;
    pub use crate::config::{CompanionFiles as Surroundings, RevocationMode as RevokedBy};
}

#[cfg(feature = "tls")]
pub mod crl {
    pub use crate::tls::crl::Crl as RevokedList;
}

pub mod digest {
    use crate::auth::digest::Algorithm;

    pub fn generate_digest(id_password: &str) -> String {
        Algorithm::Sha1.digest(id_password)
    }
}

pub mod disk {
    pub use crate::storage::disk::DirEntry as Entry;
}

pub mod divergence {
    use crate::base::log_limiter::LogLimiter;
    use crate::quorum::divergence::Divergence;
    use crate::wire::election::Abstention;

    /// Allows one log message per minute, after a grace period. Times are in milliseconds.
    #[derive(Debug, Clone, Copy)]
    pub struct Reminder {
        since: i64,
        limiter: LogLimiter,
    }

    impl Reminder {
        pub fn new(now: i64) -> Self {
            Self { since: now, limiter: LogLimiter::per_minute() }
        }

        pub fn is_due(&mut self, now: i64, grace: i64) -> bool {
            now - self.since >= grace && self.limiter.allows(now)
        }
    }

    impl Divergence {
        /// The state at startup. `has_gap`: replaying the files revealed a gap in the history.
        #[doc(hidden)]
        pub fn at_start(has_gap: bool) -> Self {
            let mut divergence = Self::default();
            if has_gap {
                divergence.require_resync();
            }
            divergence
        }

        /// The epoch and zxid of this server's initial vote.
        #[doc(hidden)]
        pub fn candidacy(&mut self, epoch: i64, last_zxid: i64, now: i64) -> (i64, i64) {
            self.abstention(now).map_or((epoch, last_zxid), Abstention::vote)
        }
    }
}

pub mod facts {
    pub use crate::admin::AdminContext as Insight;
}

pub mod history {
    use crate::wire::{Reader, Record, TxnDigest, TxnRecord};

    /// The digest in a transaction as logged.
    pub fn digest_of(txn: &[u8]) -> Option<TxnDigest> {
        TxnRecord::read(&mut Reader::new(txn)).ok()?.digest
    }
}

pub mod host {
    pub use crate::admin::host::{HostFacts as Surroundings, host_facts as surroundings};
}

pub mod launch {
    pub use crate::config::launch::CommandLine as Words;
}

pub mod layout {
    use std::path::{Path, PathBuf};

    pub fn dynamic_config(static_config: &Path, version: i64) -> PathBuf {
        with_suffix(static_config, &format!(".dynamic.{version:x}"))
    }

    pub fn next_dynamic_config(static_config: &Path) -> PathBuf {
        with_suffix(static_config, ".dynamic.next")
    }

    pub fn static_config_backup(static_config: &Path) -> PathBuf {
        with_suffix(static_config, ".bak")
    }

    fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
        let mut name = path.as_os_str().to_owned();
        name.push(suffix);
        name.into()
    }

    impl crate::storage::Layout {
        #[doc(hidden)]
        pub fn myid(&self) -> PathBuf {
            self.data_dir.join("myid")
        }
    }
}

pub mod link {
    pub use crate::peer::link::TransferProgress as Told;
}

pub mod log_reader {
    pub use crate::wire::follows;
}

pub mod login {
    pub use crate::auth::kerberos::login::apply_system_properties as heed_flags;
    use crate::auth::sasl::Method;

    pub fn accept(keys: &crate::config::KerberosKeys) -> Result<Method, String> {
        crate::auth::kerberos::login::acceptor(keys).map(Method::Kerberos)
    }
}

pub mod mailbox {
    pub use crate::base::mailbox::Notify as Bell;
}

pub mod membership {
    pub use crate::config::PeerRole as Role;
}

pub mod monitor {
    pub use crate::admin::facts::{Quota, State as Facts, TreeFacts};
    pub use crate::admin::monitor::values as monitor;
    pub use crate::admin::words::mntr;
}

pub mod net {
    use std::net::{Ipv4Addr, SocketAddr, TcpListener};

    pub use crate::net::FourLetterWord as Word;
    pub use crate::transport::Listener as Door;
    pub use crate::transport::{Listener, dns as names, listener};

    pub trait FourLetter: Send {
        fn answer(&mut self, asked: &Word, clients: &crate::net::Clients) -> Vec<u8>;
    }

    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct ListenAddress {
        pub addr: SocketAddr,
        pub backlog: Option<i32>,
    }

    impl ListenAddress {
        pub fn any_loopback() -> Self {
            Self { addr: (Ipv4Addr::LOCALHOST, 0).into(), backlog: None }
        }
    }

    pub fn bind(listen: ListenAddress) -> std::io::Result<TcpListener> {
        listener::open(listen.addr, listen.backlog.unwrap_or(0))
    }

    impl crate::net::NetHandle {
        #[doc(hidden)]
        pub fn door(&self) -> &std::sync::Arc<Door> {
            self.listener()
        }
    }
}

pub mod peer_security {
    pub use crate::peer::security::PeerAcceptor as Reception;
}

pub mod pipeline {
    pub use crate::replica as node;
}

pub mod read {
    pub use crate::pipeline::reply::{error as put_bare_reply, event as put_event};
}

pub mod recovery {
    use crate::storage::recovery::recover_verified;
    use crate::storage::{Disk, Layout, Recovered, RecoveryOptions, Result};
    use crate::tree::Values;

    /// Loads the database. Unlike a server, it tolerates a gap, and only reports it.
    pub fn recover(
        disk: &dyn Disk,
        layout: &Layout,
        options: &RecoveryOptions,
        clock: &dyn Fn() -> i64,
    ) -> Result<Recovered> {
        recover_verified(disk, layout, options, &Values::All, clock, None)
    }
}

pub mod replica {
    use crate::replica::{Cx, Event, Outputs};
    pub use crate::replica::{
        Replica as Node, ReplicaReport as NodeReport, ReplicaSettings as NodeSettings,
        Sequencer as Authority, UnreachableCause as Silence,
    };

    impl Node {
        /// The sessions of this server's clients, whether or not they are local sessions.
        #[doc(hidden)]
        pub fn local_sessions(&self) -> std::collections::BTreeMap<i64, crate::pipeline::ConnId> {
            self.connected_sessions()
        }

        /// Takes one event. What has become ready by it is applied by [`Self::commit`].
        #[doc(hidden)]
        pub fn step(&mut self, event: Event, cx: Cx<'_>, out: &mut Outputs) {
            self.handle(event.into(), cx, out);
        }
    }
}

pub mod reply {
    pub use crate::pipeline::reply::{Asked as ReplyTo, Verdict as Answer};

    pub fn invalid_session(out: &mut Vec<u8>, read_only: Option<bool>) {
        crate::pipeline::reply::session(out, 0, 0, [0; 16], read_only);
    }
}

pub mod server {
    pub use crate::admin::{AdminContext as Insight, host, status};
    pub use crate::peer::{link, mesh, security as peer_security};

    pub type Answerer = fn(Insight) -> Box<dyn crate::net::FourLetter>;
}

pub mod session {
    pub use crate::session::TrackerKind as Kind;
    use crate::session::generate_password;

    /// Whether `password` is the one that Java issues for the session. Ignores session secrets.
    pub fn check_password(session: i64, password: Option<&[u8]>) -> bool {
        session != 0 && password == Some(&generate_password(session))
    }
}

pub mod snap_store {
    use std::path::Path;

    use crate::storage::snap_store::load_newest_with;
    use crate::storage::{Disk, Result, SnapshotFile};
    use crate::tree::{DataTree, TreeOptions, Values};

    pub fn load_newest(
        disk: &dyn Disk,
        dir: &Path,
        log_dir: &Path,
        options: TreeOptions,
    ) -> Result<Option<(SnapshotFile, DataTree)>> {
        load_newest_with(disk, dir, log_dir, options.keeping(&Values::All))
    }
}

pub mod snapshot {
    use std::io::{self, Read};

    use crate::storage::snapshot::{read_stream_with, read_upload};
    use crate::tree::{DataTree, TreeOptions};

    /// Reads a snapshot file whose name is not known.
    pub fn read_nameless(input: impl Read, options: TreeOptions) -> io::Result<DataTree> {
        read_upload(input, options, usize::MAX)
    }

    /// Reads a snapshot that a leader sends, up to and including its signature; not a byte more is
    /// taken from `input`, which should be buffered. `zxid` is that of the SNAP packet.
    pub fn read_stream(input: impl Read, zxid: i64, options: TreeOptions) -> io::Result<DataTree> {
        read_stream_with(input, zxid, options, 0).map(|(tree, _)| tree)
    }
}

pub mod sync_plan {
    pub use crate::quorum::sync_plan::LearnerLog as Peer;
}

pub mod tls {
    #[cfg(not(feature = "tls"))]
    pub use crate::tls::RevocationCheck as Examination;
    #[cfg(feature = "tls")]
    pub use crate::tls::crl as revoked_list;
}

pub mod tools {
    /// A function that runs a command with the arguments that follow its name.
    macro_rules! command {
        ($name:ident, $($path:ident)::+) => {
            pub fn $name(arguments: &[String]) -> std::process::ExitCode {
                crate::tools::commands::$($path)::+.main(arguments)
            }
        };
    }

    pub mod bench {
        pub use crate::bench::main;
    }

    pub mod check {
        command!(run, check::SUBCOMMAND);
    }

    pub mod compare {
        command!(run, snapshots::compare::SUBCOMMAND);
    }

    pub mod digest {
        command!(run, digest::SUBCOMMAND);
    }

    pub mod four_letter_word {
        command!(run, four_letter_word::SUBCOMMAND);
        pub use crate::tools::remote::four_letter_word::ask;
    }

    pub mod install {
        command!(run, install::SUBCOMMAND);
    }

    pub mod purge {
        pub use crate::tools::commands::purge::announcement;
        command!(run, purge::SUBCOMMAND);
    }

    pub mod recover {
        command!(run, recover::SUBCOMMAND);
    }

    pub mod set_aside {
        command!(run, set_aside::SUBCOMMAND);
    }

    pub mod settings {
        command!(run, settings::SUBCOMMAND);
    }

    pub mod snapshots {
        command!(run, snapshots::SUBCOMMAND);
        command!(run_summary, snapshots::SUMMARY_SUBCOMMAND);
    }

    pub mod status {
        pub use crate::tools::commands::status::run;
        pub use crate::tools::host::processes::pid_file;
    }

    pub mod txn_log {
        command!(run, txn_log::SUBCOMMAND);
    }
}

pub mod tree {
    use std::collections::VecDeque;

    pub use crate::tree::Znode as Node;
    use crate::tree::{ContainerScan, DataTree, Descent, NodeId};

    impl DataTree {
        /// How many nodes are below a node.
        #[doc(hidden)]
        pub fn descendant_count(&self, id: NodeId) -> usize {
            self.count_descendants(id, || ())
        }

        #[doc(hidden)]
        pub fn expired_containers(&self, now: i64, max_never_used: i64) -> VecDeque<NodeId> {
            let mut found = VecDeque::new();
            self.scan_containers(
                ContainerScan::default(),
                usize::MAX,
                (now, max_never_used),
                &mut found,
            );
            found
        }

        #[doc(hidden)]
        pub fn descent_of(&self, later: &DataTree) -> Descent {
            self.descent_given(later, 0)
        }
    }
}

pub mod wire_quorum {
    use std::io::{self, Read};
    use std::sync::Arc;

    pub use crate::storage::snapshot::STREAM_SIGNATURE as SNAP_SIGNATURE;
    use crate::wire::jute::{self, DecodeError};
    use crate::wire::{Id, QuorumPacket};

    impl QuorumPacket {
        /// Reads exactly one packet off a stream, so that what follows it stays there: give it a
        /// buffered stream. `max_buffer` bounds every length inside (`jute.maxbuffer` plus extra).
        /// A malformed packet is an error of kind `InvalidData`; the link cannot be used after it.
        #[doc(hidden)]
        pub fn read_from(stream: &mut impl Read, max_buffer: usize) -> io::Result<Self> {
            let kind = i32::from_be_bytes(read_array(stream)?);
            let zxid = i64::from_be_bytes(read_array(stream)?);
            let data = read_buffer(stream, max_buffer)?.map(Arc::from);
            let authinfo = match read_length(stream, max_buffer)? {
                None => None,
                // No reservation by the announced count: it is the peer's word only.
                Some(n) => {
                    Some((0..n).map(|_| read_id(stream, max_buffer)).collect::<io::Result<_>>()?)
                }
            };
            Ok(Self { kind, zxid, data, authinfo })
        }
    }

    fn read_array<const N: usize>(stream: &mut impl Read) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        stream.read_exact(&mut bytes)?;
        Ok(bytes)
    }

    fn read_length(stream: &mut impl Read, max: usize) -> io::Result<Option<usize>> {
        match i32::from_be_bytes(read_array(stream)?) {
            -1 => Ok(None),
            n if n < 0 || n as usize > max => {
                Err(io::Error::new(io::ErrorKind::InvalidData, DecodeError::UnreasonableLength(n)))
            }
            n => Ok(Some(n as usize)),
        }
    }

    fn read_buffer(stream: &mut impl Read, max: usize) -> io::Result<Option<Vec<u8>>> {
        let Some(n) = read_length(stream, max)? else { return Ok(None) };
        // Grows with what really arrives: a lying length costs its sender, not us.
        let mut bytes = Vec::with_capacity(n.min(64 * 1024));
        stream.take(n as u64).read_to_end(&mut bytes)?;
        if bytes.len() < n {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(Some(bytes))
    }

    fn read_id(stream: &mut impl Read, max: usize) -> io::Result<Id> {
        let mut text = || -> io::Result<String> {
            let bytes = read_buffer(stream, max)?.unwrap_or_default();
            Ok(jute::text(&bytes).into_owned())
        };
        Ok(Id::new(&text()?, &text()?))
    }
}

impl crate::base::metrics::SummarySet {
    #[doc(hidden)]
    pub fn add_to_namespace(&self, path: &str, value: usize) {
        self.open().add_to_namespace(path, value);
    }
}

impl crate::storage::log_range::LogRange {
    #[doc(hidden)]
    pub fn floor(&self) -> i64 {
        self.shared().floor
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::backoff::Seldom;
    use super::divergence::Reminder;
    use super::net::{ListenAddress, bind};
    use crate::quorum::divergence::Divergence;
    use crate::session::{check_password, generate_password};

    #[test]
    fn a_gap_at_the_start_makes_the_candidacy_an_abstention() {
        let candidacy = |has_gap| Divergence::at_start(has_gap).candidacy(6, 9, 0);
        assert_eq!([false, true].map(candidacy), [(6, 9), (0, -1)]);
    }

    #[test]
    fn session_zero_has_no_password() {
        assert!(check_password(7, Some(&generate_password(7))));
        assert!(!check_password(7, Some(&generate_password(8))));
        assert!(!check_password(7, None));
        assert!(!check_password(0, Some(&generate_password(0))));
    }

    #[test]
    fn a_bound_socket_listens_until_it_is_shut_down() {
        let listener = bind(ListenAddress::any_loopback()).unwrap();
        assert_eq!(listener.accept().unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
        crate::base::sys::shutdown_socket(&listener).unwrap();
        assert_eq!(listener.accept().unwrap_err().kind(), std::io::ErrorKind::InvalidInput);
    }

    #[test]
    fn seldom_is_due_once_a_minute() {
        let (mut seldom, start) = (Seldom::default(), Instant::now());
        let due = (0..150).filter(|s| seldom.is_due(start + Duration::from_secs(*s)));
        assert_eq!(due.collect::<Vec<_>>(), [0, 60, 120]);
    }

    #[test]
    fn a_reminder_is_due_after_the_grace_period_and_then_once_a_minute() {
        let mut reminder = Reminder::new(1_000);
        let due = (1..150).filter(|s| reminder.is_due(s * 1_000, 4_000));
        assert_eq!(due.collect::<Vec<_>>(), [5, 65, 125]);
    }
}
