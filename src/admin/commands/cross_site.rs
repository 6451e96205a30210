//! Recognizes requests that a browser makes for another site: directly, or through a foreign
//! hostname that resolves to this server (DNS rebinding).

use std::net::IpAddr;

use crate::admin::http::Request;
use crate::config::Config;

/// Whether the request is a browser's, and comes neither from its user nor from our own pages.
pub(super) fn is_suspected(config: &Config, request: &Request) -> bool {
    let host = request.header("Host").unwrap_or_default();
    let page = request.header("Origin").or(request.header("Referer"));
    let is_same_origin = match request.header("Sec-Fetch-Site") {
        // The address bar, or a bookmark.
        Some("none") => return false,
        Some(site) => site == "same-origin",
        // Browsers send that header only over HTTPS and to loopback addresses.
        None if is_browser(request) => page.and_then(|url| url.split('/').nth(2)) == Some(host),
        None => return false,
    };
    // Over TLS, the browser has verified the hostname.
    !(is_same_origin && (request.is_tls || is_own(config, host)))
}

/// The user agent alone does not tell: PowerShell and many monitors claim to be Mozilla too.
fn is_browser(request: &Request) -> bool {
    let is_mozilla = request.header("User-Agent").is_some_and(|it| it.starts_with("Mozilla/"));
    request.header("Origin").is_some()
        || (is_mozilla && request.header("Accept-Language").is_some())
}

/// Whether a `Host` header has a name that no outsider's DNS controls.
fn is_own(config: &Config, host: &str) -> bool {
    let name = host.rsplit_once(':').filter(|_| !host.ends_with(']')).map_or(host, |it| it.0);
    let members = config.quorum.servers.values().flat_map(|server| &server.addresses);
    let mut known = members.map(|it| &*it.host).chain(["localhost", &*config.admin_server_address]);
    name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || known.any(|known| known.eq_ignore_ascii_case(name))
}
