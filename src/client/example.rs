//! Creates a znode, watches it, updates it and deletes it.

use std::error::Error;
use std::sync::mpsc;
use std::time::Duration;

use ironkeeper::client::{Client, Create};
use ironkeeper::wire::{ErrorCode, EventType};

/// `servers` is a connect string, such as `zk1:2181,zk2:2181`.
pub fn example(servers: &str) -> Result<(), Box<dyn Error>> {
    let (sender, events) = mpsc::channel();
    let (session_timeout_ms, read_only) = (30_000, false);
    let client = Client::connect(servers, session_timeout_ms, read_only, move |event| {
        // The callback must not block. Events without a path report the session's state.
        if event.path.is_some() {
            let _ = sender.send(event);
        }
    })?;

    client.create(&Create::new("/greeting", b"hello"))?;

    // `true` sets a one-time watch.
    let znode = client.get_data("/greeting", true)?;
    assert_eq!(znode.data.as_deref(), Some(&b"hello"[..]));

    // A write succeeds only if the version matches.
    client.set_data("/greeting", b"goodbye", znode.stat.version)?;
    let stale = client.set_data("/greeting", b"too late", znode.stat.version);
    assert!(stale.is_err_and(|error| error.is(ErrorCode::BadVersion)));

    let event = events.recv_timeout(Duration::from_secs(30))?;
    assert_eq!(event.kind, EventType::NodeDataChanged as i32);

    // Version -1 matches any version.
    client.delete("/greeting", -1)?;
    client.close();
    Ok(())
}
