//! Races between an I/O thread and the commit thread. Each test stops one of them at a lock.

use std::fs;

use super::*;

/// Waits until no thread of this process with that name is running. Other tests have such threads
/// too, but only delay the answer.
fn wait_until_blocked(name: &str) {
    wait_until("the thread blocks", || {
        let tasks = fs::read_dir("/proc/self/task").unwrap().flatten();
        let stats = tasks.filter_map(|task| fs::read_to_string(task.path().join("stat")).ok());
        let mut named = stats.filter(|stat| stat.contains(&format!("({name}) ")));
        named.all(|stat| stat.contains(") S "))
    });
}

#[test]
fn a_read_that_waits_for_the_tree_follows_the_event_of_that_change() {
    let server = server(Options { io_threads: 1, ..Options::default() });
    let (mut client, conn) = server.client(1);
    let clients = server.net().clients();
    let mut state = server.db.write();
    client.request(1, code::GET_DATA, &get("/zookeeper", false));
    wait_until("the thread works", || clients.workers[0].try_lock().is_err());
    wait_until_blocked("io-0");
    state.tree.set_last_zxid(7);
    let mut frame = Vec::new();
    reply::event(&mut frame, EventType::NodeDataChanged, "/zookeeper", 7);
    let acl = Acl::open_unsafe().into();
    clients.send(0, ToIo::Event { frame: frame.into(), acl, conns: vec![conn] });
    drop(state);
    clients.wake();
    assert_eq!([client.header().xid, client.header().xid], [-1, 1]);
}

#[test]
fn a_message_that_arrives_while_the_commit_thread_answers_wakes_the_thread() {
    // Without connections the thread has no timer.
    let server = server(Options { io_threads: 1, ..Options::default() });
    let clients = server.net().clients();
    let mailbox = &clients.shared.mailboxes[0];
    let conn = ConnId::new(0, 1);
    let lone = || ToIo::Session { conn, session: 1, timeout_ms: 1, passwd: [0; 16] };
    wait_until("the thread sleeps", || {
        mailbox.wake();
        thread::sleep(Duration::from_millis(20));
        clients.send(0, lone());
        thread::sleep(Duration::from_millis(20));
        mailbox.sleeps_on(Mail::is_lone_reply)
    });
    let (answer, answered) = bounded(1);
    thread::scope(|scope| {
        // `answer` needs the watches after it has emptied the mailbox.
        let state = server.db.read();
        let _watches = state.watches();
        let commit = thread::Builder::new().name("answering".into());
        commit.spawn_scoped(scope, || clients.wake()).unwrap();
        wait_until("the mailbox is empty", || !mailbox.needs_waking());
        wait_until_blocked("answering");
        clients.probe(0, answer);
    });
    let result = answered.recv_timeout(Duration::from_secs(5));
    // Lets the shutdown through if the wake-up was lost.
    mailbox.ring();
    result.expect("the thread is woken");
}
