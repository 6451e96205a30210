//! Scheme `ensemble`: a client says which ensemble it means, so that it cannot talk to a wrong one
//! by mistake. Never part of an ACL. Java: `EnsembleAuthenticationProvider`.

use std::net::IpAddr;

use super::{AuthError, Counts, Provider};
use crate::base::whitespace::JavaTrim;
use crate::wire::Id;

/// See the module. Without names every client passes.
#[derive(Debug)]
pub struct EnsembleProvider {
    names: Option<Vec<String>>,
}

impl EnsembleProvider {
    /// `names` as in `ensembleAuthName`: separated by commas.
    pub fn new(names: Option<&str>) -> Self {
        Self { names: names.map(|csv| csv.split(',').map(|n| n.java_trim().to_owned()).collect()) }
    }
}

impl Provider for EnsembleProvider {
    fn scheme(&self) -> &'static str {
        "ensemble"
    }

    fn authenticate(
        &self,
        addr: IpAddr,
        data: &[u8],
        counts: &mut Counts,
    ) -> Result<Vec<Id>, AuthError> {
        let name = String::from_utf8_lossy(data);
        match &self.names {
            Some(names) if !data.is_empty() => {
                if !names.iter().any(|n| *n == name) {
                    log::warn!("Unexpected ensemble name: ensemble name: {name} client ip: {addr}");
                    counts.ensemble_fail += 1;
                    return Err(AuthError::Close);
                }
                counts.ensemble_success += 1;
            }
            _ => counts.ensemble_skip += 1,
        }
        Ok(Vec::new())
    }

    fn is_valid(&self, _: &str) -> bool {
        false
    }

    fn matches(&self, _: &str, _: &str) -> bool {
        false
    }

    fn is_authenticated(&self) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_named_ensembles_pass() {
        let addr = "10.0.0.1".parse().unwrap();
        let mut counts = Counts::default();
        let p = EnsembleProvider::new(Some("blue, green"));
        assert_eq!(p.authenticate(addr, b"green", &mut counts), Ok(vec![]));
        assert_eq!(p.authenticate(addr, b"", &mut counts), Ok(vec![]));
        assert_eq!(p.authenticate(addr, b"red", &mut counts), Err(AuthError::Close));
        let anybody = EnsembleProvider::new(None);
        assert_eq!(anybody.authenticate(addr, b"red", &mut counts), Ok(vec![]));
        let expected = Counts { ensemble_success: 1, ensemble_fail: 1, ensemble_skip: 2 };
        assert_eq!(counts, expected);
    }
}
