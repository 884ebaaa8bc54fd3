//! Chooses the proxy for a server as kubectl does. kube 5.0 compares `NO_PROXY` with the proxy instead of the server.

use hyper::Uri;
use hyper_util::client::proxy::matcher::Matcher;

/// The servers for which kubectl ignores `HTTPS_PROXY`.
const LOOPBACK: &str = "localhost,127.0.0.0/8,::1";

/// A variable of this process, in upper or lower case.
#[must_use]
pub fn variable(name: &str) -> Option<String> {
    [name.to_owned(), name.to_lowercase()].iter().find_map(|name| std::env::var(name).ok().filter(|value| !value.is_empty()))
}

/// The `named` proxy, or else `HTTPS_PROXY` unless `NO_PROXY` names the server.
pub fn choose(named: Option<String>, server: &Uri, variable: impl Fn(&str) -> Option<String>) -> Option<Uri> {
    let applies = |proxy: &String| {
        let direct = format!("{LOOPBACK},{}", variable("NO_PROXY").unwrap_or_default());
        Matcher::builder().all(proxy.as_str()).no(direct).build_lossy().intercept(server).is_some()
    };
    let proxy = named.or_else(|| variable("HTTPS_PROXY").filter(applies))?;
    if proxy.contains("://") { proxy } else { format!("http://{proxy}") }.parse().ok()
}

/// The settings of a client for the host of an address, with the proxy that the environment names.
///
/// # Errors
/// The address has no host.
pub fn config_for(address: &Uri) -> Result<kube::Config, Box<dyn std::error::Error + Send + Sync>> {
    let (scheme, host) = address.scheme().zip(address.authority()).ok_or("the address has no host")?;
    let mut config = kube::Config::new(format!("{scheme}://{host}").parse()?);
    config.proxy_url = choose(None, &config.cluster_url, variable);
    Ok(config)
}
