//! The public paths of past releases. This file stops compiling when one of them disappears:
//! restore the path with an alias in `src/compat.rs`, and do not remove it here.
//!
//! Only paths are checked, not fields, variants, methods or signatures.

#![allow(unused_imports)]

/// Every public path of commit a0c898d.
mod second_release {
    use ironkeeper::admin::facts::{
        DEFAULT_TRACE_MASK as _, Insight as _, PathsBySession as _, Quota as _, State as _,
        TreeFacts as _, by_session as _, ephemerals as _, watch_list as _,
    };
    use ironkeeper::admin::host::{
        HostFacts as _, Memory as _, directory_size as _, is_mount as _, max_open_files as _,
        memory as _, open_files as _, surroundings as _,
    };
    use ironkeeper::admin::monitor::{Values as _, gauges as _, mode as _, values as _};
    use ironkeeper::admin::status::Status as _;
    use ironkeeper::admin::{
        DEFAULT_TRACE_MASK as _, Insight as _, Json as _, MAX_WAITING_WORDS as _, NOT_SERVING as _,
        Status as _, Value as _, full_version as _, start as _, start_http as _,
        start_metrics as _,
    };
    use ironkeeper::auth::base64::encode_into as _;
    use ironkeeper::auth::digest::{Algorithm as _, DigestProvider as _};
    use ironkeeper::auth::digest_md5::{
        Answer as _, Proved as _, Service as _, challenge as _, prove as _,
    };
    use ironkeeper::auth::gssapi::{Acceptor as _, Context as _, Initiator as _, Step as _};
    use ironkeeper::auth::ip::{IpProvider as _, address_in as _, host_address as _, id_of as _};
    use ironkeeper::auth::kerberos::Names as _;
    use ironkeeper::auth::sasl::{
        Exchange as _, Method as _, SERVICE as _, SaslProvider as _, SaslReply as _,
        SaslServer as _,
    };
    use ironkeeper::auth::{
        AuthConfig as _, AuthError as _, AuthSchemes as _, Counts as _, DigestProvider as _,
        EnforceAuth as _, EnsembleProvider as _, IpProvider as _, Provider as _, SaslProvider as _,
        SaslServer as _, X509Provider as _, mask_digests as _,
    };
    use ironkeeper::backoff::{Backoff as _, Seldom as _};
    use ironkeeper::cli::run as _;
    use ironkeeper::client::conn::{
        Connection as _, Hello as _, invalid as _, put_request as _, read_frame as _,
        read_payload as _, resolve as _,
    };
    use ironkeeper::client::error::{
        CONNECTION_LOSS as _, Error as _, OPERATION_TIMEOUT as _, Result as _, text as _,
    };
    use ironkeeper::client::multi::{Op as _, OpResult as _, put as _, read as _};
    use ironkeeper::client::paths::{ConnectString as _, validate as _};
    use ironkeeper::client::security::{Security as _, heed_flags as _};
    use ironkeeper::client::watches::{Kind as _, Watches as _, Wish as _};
    use ironkeeper::client::{
        AddWatchMode as _, Client as _, Create as _, Error as _, KeeperState as _, Reply as _,
        Result as _, State as _, Ticket as _, WatchedEvent as _,
    };
    use ironkeeper::config::launch::CommandLine as _;
    use ironkeeper::config::load::{config as _, config_read_by as _, examine as _, words as _};
    use ironkeeper::config::membership::{
        Hierarchy as _, MembershipError as _, PeerAddress as _, PeerRole as _, QuorumConfig as _,
        ServerSpec as _, is_membership_key as _, version_from_file_name as _,
    };
    use ironkeeper::config::properties::{
        Entry as _, Malformed as _, last_of_each as _, latin1 as _, parse as _, parse_lines as _,
        to_latin1 as _,
    };
    use ironkeeper::config::table::{
        Config as _, FAMILIES as _, IGNORED as _, Section as _, Setting as _, TABLE as _, all as _,
    };
    use ironkeeper::config::{
        Address as _, ClientAuth as _, Config as _, ConfigError as _, Draft as _, Hierarchy as _,
        KerberosKeys as _, MembershipError as _, Note as _, OwnLogin as _, Password as _,
        PeerAddress as _, PeerRole as _, Place as _, QuorumConfig as _, RevokedBy as _,
        SaslUsers as _, ServerSpec as _, ServerUsers as _, Severity as _, StoreSettings as _,
        Surroundings as _, TlsFamily as _, TlsSettings as _, Users as _, WILDCARD as _,
        ZOOKEEPER_RELEASE as _, has_membership as _, own_login as _, parse_jaas as _,
        point_to_dynamic_file as _, reference as _, refuse_unsupported as _, unsupported as _,
    };
    use ironkeeper::gssapi::{Context as _, Credentials as _, default_realm as _, use_config as _};
    use ironkeeper::hash::{Folded as _, IdMap as _, Seed as _};
    use ironkeeper::kerberos::{
        accept as _, connect as _, heed_flags as _, names as _, of_own_realm as _,
    };
    use ironkeeper::mailbox::{
        Bell as _, Receiver as _, Sender as _, UNBOUNDED as _, mailbox as _,
    };
    use ironkeeper::metrics::{
        Basics as _, Counter as _, CounterSet as _, KeyedSet as _, OpenSet as _, Registry as _,
        ServerMetrics as _, SizeStats as _, Sizes as _, Summary as _, SummarySet as _,
        SummaryTotal as _, Tally as _, Totals as _,
    };
    use ironkeeper::net::listener::{Arrival as _, Listener as _, bind as _, wait_for_name as _};
    use ironkeeper::net::names::{
        Order as _, confirmed_name as _, name_of_server as _, resolve as _,
    };
    use ironkeeper::net::{
        Backend as _, Clients as _, ConnInfo as _, Connection as _, Fate as _, FourLetterWord as _,
        Listener as _, NetHandle as _, NetTotals as _, Options as _, Round as _, ServerView as _,
        Serving as _, Submit as _, Tally as _, Tls as _, start as _,
    };
    use ironkeeper::pipeline::audit::{Audit as _, Audited as _, TARGET as _, answered as _};
    use ironkeeper::pipeline::commit::{
        CommitStage as _, OrderedRead as _, Origin as _, ReplyTo as _, SessionChange as _,
        Work as _,
    };
    use ironkeeper::pipeline::history::{CommittedLog as _, CommittedTxn as _, digest_of as _};
    use ironkeeper::pipeline::node::{
        Authority as _, Boot as _, Command as _, Cx as _, Event as _, Following as _,
        Inspection as _, Leading as _, LearnerPort as _, LearnerReport as _, LinkCommand as _,
        LinkEvent as _, LogOrder as _, Node as _, NodeReport as _, NodeSettings as _, Now as _,
        ObserverSettings as _, Outputs as _, QuorumSettings as _, Restoration as _,
        RoleReport as _, Silence as _, SnapshotFor as _,
    };
    use ironkeeper::pipeline::outbox::IoOutbox as _;
    use ironkeeper::pipeline::prep::asked::{AuditedChange as _, changes as _, is_audited as _};
    use ironkeeper::pipeline::prep::{
        Context as _, Ensemble as _, Outcome as _, Prep as _, PrepOptions as _, PrepRequest as _,
        Prepared as _, check_readable as _, creates_ephemeral as _, eager_acl_check as _,
    };
    use ironkeeper::pipeline::read::{ReadView as _, Viewer as _, is_read as _, is_walk as _};
    use ironkeeper::pipeline::reply::{
        Asked as _, Verdict as _, error as _, event as _, frame as _, header as _, session as _,
        sync as _, write as _,
    };
    use ironkeeper::pipeline::throttle::{
        BlueOptions as _, BlueThrottle as _, LOG_BACKLOG as _, LogBacklog as _, RequestLimits as _,
        SessionKind as _, Weights as _, in_process as _,
    };
    use ironkeeper::pipeline::{
        Caller as _, ClientRequest as _, CloseReason as _, ConnId as _, IoEvent as _,
        ReplyEntry as _, ToIo as _, log_undecodable as _,
    };
    use ironkeeper::quorum::divergence::{
        Divergence as _, Leadership as _, Remedy as _, Reminder as _,
    };
    use ironkeeper::quorum::election::{
        Election as _, Event as _, Output as _, Settings as _, Shunned as _,
    };
    use ironkeeper::quorum::leader::{
        Configs as _, Contact as _, LAST_COUNTER as _, LeaderCore as _, LeaderOutput as _,
        LeaderSettings as _, LinkId as _, StateSummary as _, SyncKind as _, SyncLimits as _,
    };
    use ironkeeper::quorum::learner::{
        LearnerCore as _, LearnerOutput as _, LearnerSettings as _, LogState as _,
    };
    use ironkeeper::quorum::observer_master::{
        ObserverMasterCore as _, ObserverMasterOutput as _, ObserverMasterSettings as _,
    };
    use ironkeeper::quorum::sync_plan::{
        History as _, LearnerLog as _, OnDisk as _, RingView as _, Source as _, SyncPlan as _,
        needs_disk as _, sync_plan as _,
    };
    use ironkeeper::quorum::verifier::{JointVerifier as _, QuorumVerifier as _};
    use ironkeeper::quorum::vote::{Ballot as _, Vote as _};
    use ironkeeper::quorum::{
        Ballot as _, Election as _, JointVerifier as _, QuorumVerifier as _, Vote as _,
    };
    use ironkeeper::server::boot::{
        StorageSettings as _, announce as _, audit as _, auth_registry as _, check_own_id as _,
        client_tls as _, https as _, is_own_name as _, lock_directories as _, member_files as _,
        member_files_on as _, node_settings as _, prep_options as _, quorum_settings as _,
        random as _, read_config as _, recover as _, ring as _, snapshot_policy as _,
        storage_settings as _,
    };
    use ironkeeper::server::link::{
        FIRST_LEARNER_LINK as _, Link as _, LinkSettings as _, MAX_WAITING as _, Told as _,
    };
    use ironkeeper::server::logging::{flush as _, init as _, one_line as _};
    use ironkeeper::server::mesh::{Members as _, Mesh as _, MeshConfig as _, MeshEvent as _};
    use ironkeeper::server::peer_security::{MemberHosts as _, PeerSecurity as _, Reception as _};
    use ironkeeper::server::run as _;
    use ironkeeper::session::{
        ExpiryDump as _, ExpiryQueue as _, GlobalDump as _, LearnerSessionTracker as _, Owner as _,
        SessionDump as _, SessionTracker as _, Sessions as _, TrackerKind as _,
        check_password as _, first_session_id as _, generate_password as _, server_of as _,
    };
    use ironkeeper::storage::compress::{
        Finish as _, GZIP_MAGIC as _, GzipReader as _, GzipWriter as _, SNAPPY_MAGIC as _,
        SnappyReader as _, SnappyWriter as _,
    };
    use ironkeeper::storage::disk::{
        DirEntry as _, Disk as _, DiskFile as _, Existing as _, FileReader as _, RealDisk as _,
        SECTOR as _, SharedDisk as _, is_full as _, parent as _, read_all as _, tmp_name as _,
        write_atomically as _,
    };
    use ironkeeper::storage::epoch::{
        ACCEPTED as _, CURRENT as _, Epochs as _, load as _, read as _, write as _,
    };
    use ironkeeper::storage::error::{Result as _, StorageError as _};
    use ironkeeper::storage::layout::{
        Compression as _, Layout as _, VERSION_DIR as _, list as _, log_name as _, log_zxid as _,
        snapshot_name as _, snapshot_zxid as _,
    };
    use ironkeeper::storage::log_range::{
        CommonPoint as _, LogRange as _, Progress as _, Wanted as _, find as _,
    };
    use ironkeeper::storage::log_reader::{
        BATCH_LIMIT as _, END_OF_RECORD as _, End as _, FinishedFile as _, HEADER as _,
        LogCursor as _, LogFile as _, RECORD_HEAD as _, RawTxn as _, files_after as _,
        log_files as _,
    };
    use ironkeeper::storage::log_worker::{
        LogCommand as _, LogEvent as _, LogWorker as _, SnapshotPolicy as _, Token as _,
        is_slow as _,
    };
    use ironkeeper::storage::mem_disk::{Fault as _, MemDisk as _, Unsynced as _};
    use ironkeeper::storage::member_files::{MemberFiles as _, MemberOrder as _};
    use ironkeeper::storage::purge::{
        OldFile as _, old_files as _, remove as _, remove_unfinished as _,
    };
    use ironkeeper::storage::recovery::{
        Flaw as _, LoggedTxn as _, Recovered as _, RecoveryOptions as _, RecoveryStats as _,
        recover as _,
    };
    use ironkeeper::storage::set_aside::{finish as _, reminders as _, replace as _};
    use ironkeeper::storage::snap_store::{
        SnapshotFile as _, SnapshotOptions as _, is_whole as _, load as _, load_newest as _,
        save as _, snapshots as _,
    };
    use ironkeeper::storage::snapshot::{
        HEADER as _, STREAM_SIGNATURE as _, TERMINATOR as _, read_file as _, read_nameless as _,
        read_stream as _, write_file as _, write_stream as _,
    };
    use ironkeeper::storage::txnlog::{
        Committed as _, LogOptions as _, TxnLog as _, cut_file as _, truncate as _,
    };
    use ironkeeper::storage::{
        Committed as _, Compression as _, Disk as _, Layout as _, LogCommand as _, LogEvent as _,
        LogOptions as _, LogWorker as _, LoggedTxn as _, MemberFiles as _, MemberOrder as _,
        RealDisk as _, Recovered as _, RecoveryOptions as _, Result as _, SharedDisk as _,
        SnapshotFile as _, SnapshotOptions as _, SnapshotPolicy as _, StorageError as _,
        Token as _, TxnLog as _, recover as _,
    };
    use ironkeeper::stream::{Stream as _, TLS_HANDSHAKE as _, UntilDeadline as _};
    use ironkeeper::sys::{
        ENDING as _, LocalTime as _, OF_TERMINAL as _, SIGQUIT as _, SIGWINCH as _,
        TerminalMode as _, block_signals as _, check_access as _, columns as _, cpu_time as _,
        data_from as _, free_memory as _, free_space as _, give_back_memory as _,
        ignore_hangup as _, local_time as _, lock as _, lower_thread_priority as _, name_of as _,
        open_direct as _, peek_now as _, raise_file_limit as _, random as _, recv_now as _,
        redirect_output as _, reset_on_close as _, send_all_now as _, send_now as _,
        set_backlog as _, set_keepalive as _, set_keepalive_after as _, set_user_timeout as _,
        stop_process as _, terminal_size as _, use_unicode as _, wait_for_signal as _,
        write_back as _,
    };
    use ironkeeper::tls::{Client as _, Server as _, Session as _};
    use ironkeeper::tools::check::run as _;
    use ironkeeper::tools::compare::run as _;
    use ironkeeper::tools::digest::run as _;
    use ironkeeper::tools::four_letter_word::{ask as _, run as _};
    use ironkeeper::tools::install::run as _;
    use ironkeeper::tools::purge::{announcement as _, run as _};
    use ironkeeper::tools::settings::run as _;
    use ironkeeper::tools::snapshots::{run as _, run_summary as _};
    use ironkeeper::tools::status::{pid_file as _, run as _};
    use ironkeeper::tools::txn_log::run as _;
    use ironkeeper::tree::{
        AclId as _, Applied as _, BuildError as _, CONFIG_NODE as _, CONTAINER_OWNER as _,
        DIGEST_VERSION as _, DataTree as _, Db as _, DbState as _, Descent as _,
        EphemeralKind as _, FrozenNode as _, FrozenTree as _, LIMITS as _, MAX_TTL as _,
        NodeId as _, OnTrigger as _, OwnerRules as _, QUOTA_ROOT as _, QuotaBreach as _,
        STATS as _, Seed as _, StatsTrack as _, TreeBuilder as _, TreeOptions as _, Trigger as _,
        Walk as _, WatchKind as _, WatchSummary as _, WatcherId as _, Watches as _, Znode as _,
        ZxidDigest as _, content_crc as _, digest_with_stat as _, limits_path as _,
        node_digest as _, set_watches as _, split_path as _, stats_path as _, ttl_of as _,
        ttl_owner as _,
    };
    use ironkeeper::wire::code::{
        ADD_WATCH as _, AUTH as _, CHECK as _, CHECK_WATCHES as _, CLOSE_SESSION as _, CREATE as _,
        CREATE_CONTAINER as _, CREATE_SESSION as _, CREATE_TTL as _, CREATE2 as _, DELETE as _,
        DELETE_CONTAINER as _, ERROR as _, EXISTS as _, GET_ACL as _, GET_ALL_CHILDREN_NUMBER as _,
        GET_CHILDREN as _, GET_CHILDREN2 as _, GET_DATA as _, GET_EPHEMERALS as _, MULTI as _,
        MULTI_READ as _, NOTIFICATION as _, PING as _, RECONFIG as _, REMOVE_WATCHES as _,
        SASL as _, SET_ACL as _, SET_DATA as _, SET_WATCHES as _, SET_WATCHES2 as _, SYNC as _,
        WHO_AM_I as _,
    };
    use ironkeeper::wire::election::{
        ANONYMOUS_OBSERVER as _, Handshake as _, MAX_ADDRESS_TEXT as _, MAX_CONFIG_TEXT as _,
        MAX_FRAME as _, Notification as _, ServerState as _, read_frame as _, write_frame as _,
    };
    use ironkeeper::wire::jute::{
        DecodeError as _, Put as _, Reader as _, Record as _, Result as _, text as _,
        text_as_java_reads as _,
    };
    use ironkeeper::wire::op::code::{
        ADD_WATCH as _, AUTH as _, CHECK as _, CHECK_WATCHES as _, CLOSE_SESSION as _, CREATE as _,
        CREATE_CONTAINER as _, CREATE_SESSION as _, CREATE_TTL as _, CREATE2 as _, DELETE as _,
        DELETE_CONTAINER as _, ERROR as _, EXISTS as _, GET_ACL as _, GET_ALL_CHILDREN_NUMBER as _,
        GET_CHILDREN as _, GET_CHILDREN2 as _, GET_DATA as _, GET_EPHEMERALS as _, MULTI as _,
        MULTI_READ as _, NOTIFICATION as _, PING as _, RECONFIG as _, REMOVE_WATCHES as _,
        SASL as _, SET_ACL as _, SET_DATA as _, SET_WATCHES as _, SET_WATCHES2 as _, SYNC as _,
        WHO_AM_I as _,
    };
    use ironkeeper::wire::op::perms::{
        ADMIN as _, ALL as _, CREATE as _, DELETE as _, READ as _, WRITE as _,
    };
    use ironkeeper::wire::op::xid::{AUTH as _, NOTIFICATION as _, PING as _, SET_WATCHES as _};
    use ironkeeper::wire::op::{
        CreateMode as _, ErrorCode as _, EventType as _, STATE_SYNC_CONNECTED as _,
        WatcherType as _, is_write as _,
    };
    use ironkeeper::wire::path::{split as _, validate as _};
    use ironkeeper::wire::perms::{
        ADMIN as _, ALL as _, CREATE as _, DELETE as _, READ as _, WRITE as _,
    };
    use ironkeeper::wire::proto::{
        Acl as _, AclResponse as _, AuthPacket as _, Children2Response as _, ChildrenResponse as _,
        ClientInfo as _, ConnectRequest as _, ConnectResponse as _, Create2Response as _,
        CreateRequest as _, CreateTtlRequest as _, ErrorResponse as _, GetDataResponse as _,
        Id as _, MultiHeader as _, PathRequest as _, PathResponse as _, ReadRequest as _,
        ReconfigRequest as _, ReplyHeader as _, RequestHeader as _, SaslToken as _,
        SetAclRequest as _, SetDataRequest as _, SetWatches as _, SetWatches2 as _, Stat as _,
        StatPersisted as _, VersionRequest as _, WatchRequest as _, WatcherEvent as _,
    };
    use ironkeeper::wire::quorum::packet::{
        ACK as _, ACKEPOCH as _, COMMIT as _, COMMIT_AND_ACTIVATE as _, DIFF as _,
        FOLLOWERINFO as _, INFORM as _, INFORM_AND_ACTIVATE as _, LEADERINFO as _, NEWLEADER as _,
        OBSERVERINFO as _, PING as _, PROPOSAL as _, REQUEST as _, REVALIDATE as _, SNAP as _,
        SYNC as _, TRUNC as _, UPTODATE as _, name as _,
    };
    use ironkeeper::wire::quorum::{
        ForwardedRequest as _, LeaderInfo as _, LearnerInfo as _, PROTOCOL_UNDOES as _,
        PROTOCOL_VERSION as _, QuorumPacket as _, Revalidated as _, SessionTouch as _,
        TreeState as _, read_inform_and_activate as _, read_touches as _,
        write_inform_and_activate as _, write_touches as _,
    };
    use ironkeeper::wire::txn::{
        CloseSessionTxn as _, CreateContainerTxn as _, CreateSessionTxn as _, CreateTtlTxn as _,
        CreateTxn as _, SetAclTxn as _, SetDataTxn as _, Txn as _, TxnDigest as _, TxnHeader as _,
        TxnRecord as _, time_of as _,
    };
    use ironkeeper::wire::{
        Acl as _, CreateMode as _, DecodeError as _, ErrorCode as _, EventType as _, Id as _,
        Put as _, QuorumPacket as _, Reader as _, Record as _, Stat as _, StatPersisted as _,
        Txn as _, TxnDigest as _, TxnHeader as _, TxnRecord as _, counter_of as _, epoch_of as _,
        epoch_start as _, follows as _, time_of as _,
    };
}

#[cfg(feature = "tls")]
mod second_release_with_tls {
    use ironkeeper::tls::certificate::{Certificate as _, Signed as _, time as _};
    use ironkeeper::tls::der::{
        BIT_STRING as _, BOOLEAN as _, Der as _, ENUMERATED as _, INTEGER as _, OCTET_STRING as _,
        OID as _, SEQUENCE as _, SET as _, Value as _, tagged as _, write as _,
    };
    use ironkeeper::tls::host::is_for as _;
    use ironkeeper::tls::identity::certify as _;
    use ironkeeper::tls::key_store::{Entry as _, Key as _, KeyStore as _, WRONG_PASSWORD as _};
    use ironkeeper::tls::ocsp::Subject as _;
    use ironkeeper::tls::password::{
        MAX_ROUNDS as _, Purpose as _, derive as _, open as _, salt_and_rounds as _, utf16 as _,
    };
    use ironkeeper::tls::revoked_list::{RevokedList as _, SKEW as _};
    use ironkeeper::tls::signatures::{Signatures as _, is_signed as _};
}

#[cfg(not(feature = "tls"))]
mod second_release_without_tls {
    use ironkeeper::tls::Examination as _;
}

/// The paths of commit 1d4d29d that a0c898d lacked and that have been restored.
mod first_release {
    use ironkeeper::admin::Words as _;
    use ironkeeper::admin::monitor::{
        Facts as _, Quota as _, TreeFacts as _, Value as _, mntr as _, monitor as _,
    };
    use ironkeeper::auth::Registry as _;
    use ironkeeper::auth::digest::generate_digest as _;
    use ironkeeper::client::conn::greet as _;
    use ironkeeper::config::Role as _;
    use ironkeeper::config::launch::Words as _;
    use ironkeeper::config::membership::Role as _;
    use ironkeeper::net::{Door as _, Word as _};
    use ironkeeper::pipeline::commit::Read as _;
    use ironkeeper::pipeline::read::{put_bare_reply as _, put_event as _};
    use ironkeeper::pipeline::reply::{Answer as _, ReplyTo as _, invalid_session as _};
    use ironkeeper::quorum::sync_plan::Peer as _;
    use ironkeeper::server::Insight as _;
    use ironkeeper::server::host::{
        Memory as _, Surroundings as _, directory_size as _, is_mount as _, max_open_files as _,
        memory as _, open_files as _, surroundings as _,
    };
    use ironkeeper::server::status::Status as _;
    use ironkeeper::session::Kind as _;
    use ironkeeper::storage::disk::Entry as _;
    use ironkeeper::storage::layout::{
        dynamic_config as _, next_dynamic_config as _, static_config_backup as _,
    };
    use ironkeeper::storage::log_reader::follows as _;
    use ironkeeper::tools::bench::main as _;
    use ironkeeper::tree::Node as _;
    use ironkeeper::wire::quorum::SNAP_SIGNATURE as _;
}
