//! The two ways in which a person logs in: in a browser on this machine, or with a printed code on any device.

use std::collections::HashMap;
use std::net::Ipv4Addr;
use std::process::Stdio;
use std::time::Duration;

use axum::Router;
use axum::http::{StatusCode, Uri};
use roadstead_portal::login_messages::{
    BROWSER_PATH, BrowserLogin, BrowserRequest, CERTIFICATE_PATH, CODE_PATH, CertificateRequest, Granted, LOGIN_PENDING, PrintedCode,
    Proof, SLOW_DOWN,
};
use roadstead_portal::refusal_of_provider;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use super::portal::{Portal, Refusal};
use crate::failure::{Exit, Failure};
use crate::output::print_note;

/// The seconds by which each `slow_down` lengthens the pauses (RFC 8628, section 3.5).
const SLOWER_S: u64 = 5;
/// The most polls in a row that may fail because the portal or the provider is unavailable.
const MAX_FAILED_POLLS: u32 = 3;

/// A login in progress.
pub(super) struct Attempt<'a> {
    pub(super) portal: &'a Portal,
    /// PEM.
    pub(super) public_key: String,
}

/// The program that opens an address; `None` on a machine without a screen.
pub(super) fn browser() -> Option<String> {
    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let usual = if cfg!(target_os = "macos") {
        variable("SSH_CONNECTION").is_none().then_some("open")
    } else {
        variable("DISPLAY").or_else(|| variable("WAYLAND_DISPLAY")).map(|_| "xdg-open")
    };
    variable("BROWSER").or(usual.map(str::to_owned))
}

impl Attempt<'_> {
    pub(super) async fn complete(&self, proof: Proof) -> Result<Granted, Refusal> {
        self.portal.post(CERTIFICATE_PATH, None, &CertificateRequest { proof, public_key: self.public_key.clone() }).await
    }

    pub(super) async fn in_browser(&self, program: &str) -> Result<Granted, Failure> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let request = BrowserRequest { port: listener.local_addr()?.port() };
        let BrowserLogin { url, state, seed } = self.portal.post(BROWSER_PATH, None, &request).await?;
        // The program would also open files, and take options.
        if !url.starts_with("https://") && !url.starts_with("http://") {
            return Err(Failure::failed("the portal has not answered with the address of a web page"));
        }
        print_note!("Log in with your browser. If it does not open, go to:\n  {url}");
        // The browser may keep running after this command.
        let opened =
            tokio::process::Command::new(program).arg(&url).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        if let Err(error) = opened {
            print_note!("note: cannot run {program}: {error}; `roadstead login --code` needs no browser on this machine");
        }
        let (sender, mut returns) = mpsc::channel(1);
        let receive = move |address: Uri| {
            let fields: HashMap<String, String> =
                form_urlencoded::parse(address.query().unwrap_or_default().as_bytes()).into_owned().collect();
            std::future::ready(if fields.get("state") == Some(&state) && sender.try_send(fields).is_ok() {
                (StatusCode::OK, "You can close this tab. The terminal shows the result of the login.\n")
            } else {
                (StatusCode::NOT_FOUND, "This request does not belong to the login that `roadstead login` waits for.\n")
            })
        };
        let completing = async {
            let mut fields = returns.recv().await.unwrap_or_default();
            let Some(code) = fields.remove("code") else {
                let field = |name: &str| fields.get(name).map(String::as_str);
                let why = refusal_of_provider(field("error").unwrap_or("no code"), field("error_description"));
                return Err(Failure::new(Exit::Permission, why));
            };
            self.complete(Proof::Browser { code, seed }).await.map_err(Failure::from)
        };
        tokio::select! {
            granted = completing => granted,
            _ = axum::serve(listener, Router::new().fallback(receive)).into_future() => Err(Failure::failed("cannot wait for the browser")),
        }
    }

    pub(super) async fn with_printed_code(&self) -> Result<Granted, Failure> {
        let PrintedCode { url, user_code, device_code, interval_s } = self.portal.post(CODE_PATH, None, &()).await?;
        print_note!("Open {url} on any device, and enter the code {user_code}");
        let (mut pause_s, mut failures) = (interval_s.max(1), 0);
        loop {
            tokio::time::sleep(Duration::from_secs(pause_s)).await;
            match self.complete(Proof::DeviceCode(device_code.clone())).await {
                Err(refusal) if refusal.reason == LOGIN_PENDING => failures = 0,
                Err(refusal) if refusal.reason == SLOW_DOWN => pause_s = pause_s.saturating_add(SLOWER_S),
                Err(refusal) if refusal.failure.exit == Exit::Unavailable && failures < MAX_FAILED_POLLS => failures += 1,
                result => return Ok(result?),
            }
        }
    }
}
