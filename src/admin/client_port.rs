//! A client listener, shared by the thread that moves it and those that report on it.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::config::Address;
use crate::transport::Listener;

#[derive(Debug)]
pub(crate) struct ClientPort {
    listener: Arc<Listener>,
    wanted: Mutex<Option<Address>>,
}

#[derive(Debug)]
pub(crate) struct ClientListeners {
    pub plaintext: ClientPort,
    /// `None` if this process cannot serve TLS clients.
    pub tls: Option<ClientPort>,
}

impl ClientListeners {
    /// An address that should be open, but is not.
    pub(super) fn unbound(&self) -> Option<Address> {
        let mut ports = [&self.plaintext].into_iter().chain(&self.tls);
        ports.find_map(|port| port.wanted().filter(|_| port.bound().is_none()))
    }

    /// An address of this host at which a client port listens. It is `preferred` if one does there.
    pub(super) fn listening_at(&self, preferred: IpAddr) -> Option<IpAddr> {
        let ports = [&self.plaintext].into_iter().chain(&self.tls);
        let bound = ports.filter_map(|port| port.listener.local_address());
        let addresses = bound.filter_map(|bound| match bound.ip() {
            IpAddr::V4(Ipv4Addr::UNSPECIFIED) => preferred.is_ipv4().then_some(preferred),
            ip if ip.is_unspecified() => Some(preferred),
            ip => Some(ip.to_canonical()),
        });
        addresses.min_by_key(|ip| *ip != preferred)
    }
}

impl ClientPort {
    pub fn new(listener: &Arc<Listener>, address: Option<Address>) -> Self {
        Self { listener: Arc::clone(listener), wanted: Mutex::new(address) }
    }

    /// Where it should listen. After a move, the listener keeps trying to bind there.
    pub fn wanted(&self) -> Option<Address> {
        self.lock().clone()
    }

    /// Where it listens now. The configured hostname is kept, since certificates name it.
    pub(super) fn bound(&self) -> Option<Address> {
        let socket = self.listener.local_address()?;
        let named = self.wanted().filter(|wanted| wanted.port == socket.port());
        Some(named.unwrap_or_else(|| Address::new(&socket.ip().to_string(), socket.port())))
    }

    pub fn move_to(&self, address: Address) -> io::Result<()> {
        *self.lock() = Some(address.clone());
        self.listener.move_to(vec![address], |_, _| {})
    }

    pub fn close(&self) {
        *self.lock() = None;
        self.listener.close();
    }

    fn lock(&self) -> MutexGuard<'_, Option<Address>> {
        self.wanted.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
