//! TCP ports for the servers of tests.

use std::net::TcpListener;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// A port that nobody listens on, never the same twice, and below those that the kernel gives to
/// outgoing connections: none takes it before the server does.
pub fn free_port() -> u16 {
    static TRIED: AtomicU32 = AtomicU32::new(0);
    loop {
        // Processes that run at the same time begin apart.
        let number = std::process::id() * 61 + TRIED.fetch_add(1, Relaxed);
        // The interop tests run at the same time, and claim ports from 12,000.
        let port = 10_000 + (number % 2_000) as u16;
        if TcpListener::bind(("127.0.0.1", port)).is_ok() {
            return port;
        }
    }
}
