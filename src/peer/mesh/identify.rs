//! Finds out who is at the other end of an election connection, so that a server of another
//! ensemble cannot replace a member's connection. `quorum/admission.rs` has the rules.

use std::io::{self, Read, Write};
use std::time::{Duration, Instant};

use super::{MeshEvent, Shared, dial, lock};
use crate::config::Address;
use crate::quorum::admission::Verdict::{Disconnect, Distrust};
use crate::transport::stream::Stream;
use crate::wire::election::{INSTANCE_QUERY, Notification, ServerState, read_frame, write_frame};
use crate::wire::identity::Identity;

/// How long to wait for a peer's first notification. Java may send none.
const FIRST_NOTIFICATION: Duration = Duration::from_millis(400);

/// The identities of this server and of the sender of a notification, if both have one.
fn identities(shared: &Shared, sid: i64, vote: &Notification) -> Option<(Identity, Identity)> {
    own_identity(shared, sid).zip(vote.extensions.identity)
}

fn own_identity(shared: &Shared, sid: i64) -> Option<Identity> {
    lock(&shared.identities).as_ref().map(|identities| identities.for_peer(sid))
}

pub(super) fn read_notification(input: &mut impl Read) -> io::Result<Notification> {
    Notification::from_bytes(&read_frame(input)?)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// `None` if the peer sends nothing at once.
pub(super) fn read_first(shared: &Shared, stream: &Stream) -> io::Result<Option<Notification>> {
    let mut first = [0];
    match stream.until(Instant::now() + FIRST_NOTIFICATION).read_exact(&mut first) {
        Err(error) if error.kind() == io::ErrorKind::TimedOut => return Ok(None),
        result => result?,
    }
    let rest = stream.until(Instant::now() + shared.config.silence_timeout);
    read_notification(&mut first.chain(rest)).map(Some)
}

/// Whether the sender may not replace the open connection. Both replicas then get a notice.
pub(super) fn rejects(shared: &Shared, sid: i64, stream: &Stream, first: &Notification) -> bool {
    match identities(shared, sid, first) {
        Some((own, peer)) if matches!(own.verdict_on(&peer), Distrust(_) | Disconnect(_)) => {
            send_notice(stream, &own, ServerState::Observing);
            report(shared, sid, peer.notice(ServerState::Looking));
            true
        }
        _ => false,
    }
}

/// Answers a request to be dialled with a notice, if the sender must learn of this ensemble.
pub(super) fn inform(shared: &Shared, sid: i64, stream: &Stream, request: &Notification) {
    if let Some((own, peer)) = identities(shared, sid, request)
        && own.informs(&peer)
    {
        send_notice(stream, &own, ServerState::Observing);
    }
}

/// Whether to close the connection of this vote, so that the member can be dialled.
pub(super) fn is_foreign(shared: &Shared, sid: i64, vote: &Notification) -> bool {
    identities(shared, sid, vote)
        .is_some_and(|(own, peer)| matches!(own.verdict_on(&peer), Disconnect(_)))
}

/// Completes a request to be dialled. The peer closes the connection, perhaps after a notice.
pub(super) fn request_connection(shared: &Shared, sid: i64, stream: &Stream) {
    let Some(own) = own_identity(shared, sid) else { return };
    send_notice(stream, &own, ServerState::Looking);
    if let Ok(Some(reply)) = read_first(shared, stream)
        && let Some((_, peer)) = identities(shared, sid, &reply)
    {
        report(shared, sid, peer.notice(ServerState::Observing));
    }
}

fn send_notice(mut stream: &Stream, own: &Identity, state: ServerState) {
    let mut frame = Vec::new();
    write_frame(&own.notice(state).to_bytes(), &mut frame);
    // The peer may have closed the connection without reading.
    let _ = stream.write_all(&frame);
}

/// The peer will try again, so this does not wait for a full queue.
fn report(shared: &Shared, from: i64, notification: Notification) {
    let _ = shared.events.try_send(MeshEvent::Received { from, notification });
}

/// Asks which process listens at these addresses.
pub(super) fn query_instance(shared: &Shared, addresses: &[Address]) -> io::Result<u64> {
    let stream = dial::connect(shared, addresses)?;
    dial::introduce_as(INSTANCE_QUERY, shared, &stream, addresses)?;
    let mut instance = [0; 8];
    stream.until(Instant::now() + shared.config.silence_timeout).read_exact(&mut instance)?;
    Ok(u64::from_be_bytes(instance))
}

pub(super) fn answer_query(shared: &Shared, mut stream: &Stream) -> io::Result<()> {
    match own_identity(shared, INSTANCE_QUERY) {
        Some(own) => stream.write_all(&own.instance.to_be_bytes()),
        None => Ok(()),
    }
}
