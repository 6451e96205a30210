//! Sends the requests that change nothing, and waits for them as long as the [`Ledger`] allows.
//!
//! While a port is slow, all other known ports are polled, without credentials. Their responses
//! show which members are down, and the timeouts of all silent ports run concurrently.

use std::collections::BTreeMap;
use std::io;
use std::sync::mpsc::Receiver;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::ledger::{Ledger, Service};
use super::output::waiting_for;
use super::race;
use super::testimony::Testimony;
use crate::config::Address;

/// After this time without a response, other servers are asked too. Also the polling interval.
const SLOW: Duration = Duration::from_millis(500);

type Poll = Arc<dyn Fn() -> io::Result<Testimony> + Send + Sync>;

struct Witness {
    service: Service,
    poll: Poll,
    polled_at: Option<Instant>,
}

#[derive(Clone)]
pub(super) struct Waits {
    ledger: Arc<Mutex<Ledger>>,
    witnesses: Arc<Mutex<BTreeMap<Address, Witness>>>,
}

impl Waits {
    pub fn new(timeout: Duration) -> Self {
        Self { ledger: Arc::new(Mutex::new(Ledger::new(timeout))), witnesses: Arc::default() }
    }

    pub fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn add_witness(
        &self,
        address: &Address,
        service: Service,
        poll: impl Fn() -> io::Result<Testimony> + Send + Sync + 'static,
    ) {
        let mut witnesses = self.witnesses.lock().unwrap_or_else(PoisonError::into_inner);
        let witness = Witness { service, poll: Arc::new(poll), polled_at: None };
        witnesses.entry(address.clone()).or_insert(witness);
    }

    /// `request` may go on after this has failed.
    pub fn ask<T: Send + 'static>(
        &self,
        address: &Address,
        service: Service,
        request: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        race::check()?;
        let earlier = self.ledger().review(address, Instant::now());
        if let Err(error) = earlier {
            // A command that repeats its requests must notice when the server is back.
            if self.ledger().is_idle(address) {
                self.send(address, service, request);
            }
            return Err(error);
        }
        let response = self.send(address, service, request);
        let review = || {
            if self.ledger().silence(address, Instant::now()) >= SLOW {
                race::start_others();
                self.poll_witnesses();
            }
            self.ledger().review(address, Instant::now())
        };
        waiting_for(|| self.name(address), || race::wait(&response, review))
    }

    pub fn name(&self, address: &Address) -> String {
        let id = self.ledger().owner(address).map(|it| it.id);
        id.map_or_else(|| address.to_string(), |id| format!("server {id} at {address}"))
    }

    fn send<T: Send + 'static>(
        &self,
        address: &Address,
        service: Service,
        request: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> Receiver<io::Result<T>> {
        self.ledger().begin(address, service, Instant::now());
        let (waits, address) = (self.clone(), address.clone());
        race::spawn(move || {
            let response = request();
            waits.ledger().end(&address, response.as_ref().err(), Instant::now());
            response
        })
    }

    fn poll_witnesses(&self) {
        let mut witnesses = self.witnesses.lock().unwrap_or_else(PoisonError::into_inner);
        for (address, witness) in witnesses.iter_mut() {
            let is_due = witness.polled_at.is_none_or(|at| at.elapsed() >= SLOW);
            if is_due && self.ledger().is_idle(address) {
                witness.polled_at = Some(Instant::now());
                let (waits, poll, at) = (self.clone(), Arc::clone(&witness.poll), address.clone());
                let request = move || poll().map(|it| waits.ledger().testify(&at, it));
                self.send(address, witness.service, request);
            }
        }
    }
}
