//! Clients that must authenticate before they may do anything.
//! Java: `AuthenticationHelper`.

use super::AuthSchemes;
use crate::base::whitespace::JavaTrim;
use crate::wire::Id;

/// The schemes of which a connection must have one. A connection that has none is answered −124
/// and closed; auth and sasl packets are not asked.
#[derive(Debug, Clone)]
pub struct EnforceAuth {
    schemes: Vec<String>,
}

impl EnforceAuth {
    /// From `sessionRequireClientSASLAuth`, `enforce.auth.enabled` and `enforce.auth.schemes`
    /// (separated by commas). `None`: nothing is enforced.
    pub fn new(
        require_sasl: bool,
        enabled: bool,
        schemes: Option<&str>,
        registry: &AuthSchemes,
    ) -> Result<Option<Self>, String> {
        let schemes: Vec<String> = match (require_sasl, enabled, schemes) {
            (true, _, _) => vec!["sasl".into()],
            (_, false, _) => return Ok(None),
            (_, true, None) => {
                return Err("zookeeper.enforce.auth.enabled is true \
                            zookeeper.enforce.auth.schemes must be  configured."
                    .into());
            }
            (_, true, Some(csv)) => csv.split(',').map(|s| s.java_trim().to_owned()).collect(),
        };
        match schemes.iter().find(|s| registry.provider(s).is_none()) {
            Some(scheme) => {
                Err(format!("Authentication scheme {scheme} is not available. {}", remedy(scheme)))
            }
            None => Ok(Some(Self { schemes })),
        }
    }

    /// Whether a connection with these ids may go on.
    pub fn allows(&self, ids: &[Id]) -> bool {
        ids.iter().any(|id| self.schemes.iter().any(|scheme| *scheme == id.scheme))
    }

    /// Whether SASL is among the schemes: a failed SASL exchange then ends the connection.
    pub fn requires_sasl(&self) -> bool {
        self.schemes.iter().any(|s| s == "sasl")
    }
}

/// What a required scheme lacks if it has no provider.
fn remedy(scheme: &str) -> &'static str {
    match scheme {
        "sasl" => {
            "Clients must use SASL, but no JAAS file defines their logins. Add \
             -Djava.security.auth.login.config=FILE to SERVER_JVMFLAGS, where FILE is readable and \
             has a Server section"
        }
        "x509" => "It needs a client port with TLS. Set secureClientPort and a keystore",
        "digest" => "It is disabled. Remove DigestAuthenticationProvider.enabled=false",
        _ => "Correct enforce.auth.schemes, or add the scheme's authProvider",
    }
}

#[cfg(test)]
mod tests {
    use super::super::AuthConfig;
    use super::*;

    #[test]
    fn a_connection_needs_one_of_the_schemes() {
        let registry = AuthSchemes::new(&AuthConfig::default()).unwrap();
        let new = |sasl, enabled, schemes| EnforceAuth::new(sasl, enabled, schemes, &registry);
        assert!(new(false, false, Some("digest")).unwrap().is_none());
        assert!(new(false, true, None).unwrap_err().contains("must be"));
        assert!(new(false, true, Some("digest,x509")).unwrap_err().contains("x509"));
        assert!(new(true, false, None).unwrap_err().contains("sasl is not available"));
        let enforce = new(false, true, Some(" digest ,ip")).unwrap().unwrap();
        let id = |scheme: &str| Id::new(scheme, "x");
        assert!(enforce.allows(&[id("digest")]));
        assert!(!enforce.allows(&[id("super")]));
        assert!(!enforce.requires_sasl());
    }
}
