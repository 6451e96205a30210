//! Measures the cost of many sessions, either idle or all watching one znode.

use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use crossbeam_channel::bounded;

use super::connect::open_sessions;
use super::histogram::Histogram;
use super::options::Options;
use super::process;
use super::report::Report;
use super::setup;
use crate::client::Error;
use crate::client::conn::{Connection, invalid, put_request};
use crate::transport::stream::Stream;
use crate::wire::op::xid;
use crate::wire::proto::{ReadRequest, SetDataRequest};
use crate::wire::{Record, code};

/// The run fails if an event or a reply takes longer.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Opens sessions, keeps them alive with pings, and reports the servers' memory growth.
pub fn idle(options: &Options) -> io::Result<Report> {
    let rss_before = process::rss_kb(&options.pids)? as f64;
    let interval = Duration::from_millis(options.session_timeout as u64 / 3);
    let start = Instant::now();
    let (mut streams, mut pinged) = (Vec::with_capacity(options.sessions), start);
    while streams.len() < options.sessions {
        let batch = (options.sessions - streams.len()).min(options.concurrency);
        streams.extend(open_sessions(options, batch)?.into_iter().map(Connection::into_stream));
        // The first sessions must not expire while the rest are opened.
        if pinged.elapsed() > interval {
            ping(&streams)?;
            pinged = Instant::now();
        }
    }
    let seconds = start.elapsed().as_secs_f64();
    let cpu_before = process::cpu_us(&options.pids)?;
    hold(&streams, options.duration, interval)?;
    let mut report = Report::default();
    report.figure("sessions", streams.len() as f64);
    report.figure("open_per_s", streams.len() as f64 / seconds);
    if !options.pids.is_empty() {
        let added = process::rss_kb(&options.pids)? as f64 - rss_before;
        report.figure("server_added_rss_mb", added / 1024.0);
        let cpu = (process::cpu_us(&options.pids)? - cpu_before) as f64;
        report.figure("server_cpu_percent", cpu / options.duration.as_micros() as f64 * 100.0);
    }
    Ok(report)
}

fn ping(streams: &[Stream]) -> io::Result<()> {
    let mut ping = Vec::new();
    put_request(&mut ping, xid::PING, code::PING, |_| {});
    streams.iter().try_for_each(|mut stream| stream.write_all(&ping))
}

/// Pings every session once per `interval`, and discards the replies.
fn hold(streams: &[Stream], duration: Duration, interval: Duration) -> io::Result<()> {
    let end = Instant::now() + duration;
    let mut buf = [0; 4096];
    loop {
        ping(streams)?;
        let left = end.saturating_duration_since(Instant::now());
        thread::sleep(left.min(interval));
        for stream in streams {
            stream.read_now(&mut buf)?;
        }
        if left <= interval {
            return Ok(());
        }
    }
}

/// Measures the time from sending a write until every session has received its watch event.
pub fn watch(options: &Options) -> io::Result<Report> {
    let mut writer = setup::session(options)?;
    let path = format!("{}/watched", options.root);
    setup::create_path_with(&mut writer, &path, b"v")?;
    let mut watchers = open_sessions(options, options.sessions)?;
    for watcher in &watchers {
        watcher.stream().set_read_timeout(TIMEOUT)?;
    }
    let (mut to_reply, mut to_last) = (Histogram::default(), Histogram::default());
    for round in 0..options.rounds {
        for watcher in &mut watchers {
            let request = ReadRequest { path: path.clone(), watch: true };
            let (header, _) = watcher.call(code::GET_DATA, |b| request.write(b))?;
            if header.err != 0 {
                return Err(invalid(Error::new(header.err, &path)));
            }
        }
        let start = Instant::now();
        let data = Some(Box::from(round.to_be_bytes()));
        let request = SetDataRequest { path: path.clone(), data, version: -1 };
        writer.call(code::SET_DATA, |b| request.write(b))?;
        to_reply.record(start.elapsed().as_nanos() as u64);
        await_packets(watchers.iter().map(Connection::stream))?;
        to_last.record(start.elapsed().as_nanos() as u64);
    }
    let mut report = Report::default();
    report.figure("watchers", options.sessions as f64);
    report.latency("reply", to_reply);
    report.latency("last event", to_last);
    report.latency("bare packets", bare_packets(options.sessions, options.rounds)?);
    Ok(report)
}

/// Reads the one expected packet from each socket. Reading them in turn avoids a wake-up for each.
fn await_packets<'a>(streams: impl IntoIterator<Item = &'a Stream>) -> io::Result<()> {
    let mut buf = [0; 1024];
    for mut stream in streams {
        if stream.read(&mut buf)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(())
}

/// Measures the kernel's share of the fan-out: two threads send one event-sized packet over each of
/// `sockets` loopback connections.
fn bare_packets(sockets: usize, rounds: usize) -> io::Result<Histogram> {
    const SENDERS: usize = 2;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let (mut from, mut to) = (Vec::new(), Vec::new());
    for _ in 0..sockets {
        let stream = Stream::from(TcpStream::connect(listener.local_addr()?)?);
        stream.set_read_timeout(TIMEOUT)?;
        to.push(stream);
        from.push(listener.accept()?.0);
    }
    let mut durations = Histogram::default();
    thread::scope(|scope| {
        let mut senders = Vec::new();
        for share in from.chunks(sockets.div_ceil(SENDERS).max(1)) {
            let (start, started) = bounded::<()>(1);
            senders.push(start);
            scope.spawn(move || {
                for () in started {
                    // If a write fails, the reader times out.
                    share.iter().for_each(|mut socket| drop(socket.write(&[0; 60])));
                }
            });
        }
        for _ in 0..rounds {
            let begin = Instant::now();
            for start in &senders {
                // The thread outlives this loop, so sending cannot fail.
                let _ = start.send(());
            }
            await_packets(&to)?;
            durations.record(begin.elapsed().as_nanos() as u64);
        }
        Ok(durations)
    })
}
