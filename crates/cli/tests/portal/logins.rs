//! How logins end, with `roadstead portal` and a provider that logs every caller in as `ada`.

use std::future::ready;
use std::time::Instant;

use axum::Router;
use axum::routing::{get, post};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use rcgen::{KeyPair, PKCS_ED25519, SigningKey};
use roadstead_api::v1;
use roadstead_client::send;
use roadstead_server::config::free_loopback_address;
use serde_json::json;

use super::programs::{Running, roadstead, shell};
use super::{HUNG_AFTER, World};

fn jwt(key: &KeyPair, issuer: &str, nonce: &str) -> String {
    let claims = json!({"iss": issuer, "aud": "fleet", "sub": "ada", "nonce": nonce, "exp": jiff::Timestamp::now().as_second() + 3600});
    let signed = [json!({"alg": "EdDSA"}), claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
    format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(key.sign(signed.as_bytes()).expect("a signature")))
}

fn field(form: &str, name: &str) -> String {
    form_urlencoded::parse(form.as_bytes()).find(|(key, _)| key == name).expect("the field").1.into_owned()
}

/// Starts the provider, which takes a login's nonce as its code, and a portal. Writes `job.jwt`, and returns the portal with its URL.
async fn start_portal(world: &World) -> (Running, String) {
    let (folder, key) = (&world.trial.folder, KeyPair::generate_for(&PKCS_ED25519).expect("a key"));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let (issuer, address) = (format!("http://{}", listener.local_addr().expect("an address")), free_loopback_address().expect("a port"));
    let (url, rules) = (format!("http://{address}"), json!([{"claims": {"sub": "ada"}, "role": "viewer"}]));
    let people = json!({"issuer": issuer, "clientId": "fleet", "nameClaim": "sub", "rules": rules});
    let settings =
        json!({"url": url, "people": people, "programs": [{"name": "ci", "issuer": issuer, "audience": "fleet", "rules": rules}]});
    std::fs::write(folder.join("logins.yaml"), settings.to_string()).expect("written");
    std::fs::write(folder.join("job.jwt"), jwt(&key, &issuer, "")).expect("written");

    // One document serves as the provider's configuration and as its key set.
    let (own, keys) = (format!("{issuer}/own"), json!([{"crv": "Ed25519", "x": BASE64_URL_SAFE_NO_PAD.encode(key.public_key_raw())}]));
    let published = json!({"issuer": issuer, "jwks_uri": own, "authorization_endpoint": own, "token_endpoint": own, "keys": keys});
    let key = std::sync::Arc::new(key);
    let redeem = post(move |form: String| ready(json!({"id_token": jwt(&key, &issuer, &field(&form, "code"))}).to_string()));
    let provider = Router::new().fallback_service(redeem.merge(get(move || ready(published.to_string()))));
    tokio::spawn(async move { axum::serve(listener, provider).await });

    let service = format!("--server {} --ca pki/ca-bundle.crt", world.trial.plans[0].info.client_address);
    let flags = "--issuer-cert pki/issuer-portal.crt --issuer-key pki/issuer-portal.key --behind-entry --logins logins.yaml";
    let portal = Running(roadstead(folder, &format!("portal --listen {address} {service} {flags}")).spawn().expect("started"));
    shell(folder, &format!("curl -sSf --retry 60 --retry-delay 1 --retry-connrefused {url}/"));
    (portal, url)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_second_login_in_a_browser_ends_the_first() {
    let world = World::start(1).await;
    let (portal, url) = start_portal(&world).await;
    let curl = |path: &str, cookies: &[String]| {
        shell(&world.trial.folder, &format!("curl -sSi -H 'Cookie: {}' '{url}{path}'", cookies.join("; ")))
    };
    let cookies = |answer: &str, same_site: &str| -> Vec<String> {
        let lines = answer.lines().filter(|line| line.ends_with(same_site));
        lines.filter_map(|line| Some(line.strip_prefix("set-cookie: ")?.split_once(';')?.0.to_owned())).collect()
    };
    // A browser that returns from the provider's site sends only its `Lax` cookies.
    let log_in = |earlier: &str| {
        let begun = curl("/login", &[]);
        let query = begun.lines().find_map(|line| line.strip_prefix("location: ")).expect("a redirect");
        let callback = format!("/login/callback?code={}&state={}", field(query, "nonce"), field(query, "state"));
        curl(&callback, &[cookies(&begun, "Lax"), cookies(earlier, "Lax")].concat())
    };
    let status = |login: &str| {
        let request = format!("-H 'Origin: {url}' -H 'Cookie: {}' -d '{{}}' {url}/identity", cookies(login, "Strict").concat());
        shell(&world.trial.folder, &format!("curl -sS -o /dev/null -w '%{{http_code}}' {request}"))
    };
    let (first, other_browser) = (log_in(""), log_in(""));
    assert_eq!(status(&first), "200", "{first}");
    let second = log_in(&first);
    assert_eq!([status(&first), status(&second), status(&other_browser)], ["401", "200", "200"]);
    drop(portal);
    world.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_login_ends_when_the_issuer_of_its_portal_is_revoked() {
    let mut world = World::start(1).await;
    let (portal, url) = start_portal(&world).await;
    let folder = world.trial.folder.clone();
    let run = |line: &str| {
        let output = roadstead(&folder, line).env("ROADSTEAD_CONFIG", folder.join("laptop.yaml")).output().expect("run");
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    for line in [&format!("login {url} --context job --jwt-file job.jwt"), "whoami"] {
        let (code, said) = run(line);
        assert_eq!(code, Some(0), "{said}");
    }
    let (code, said) = run("login");
    assert!(code == Some(2) && said.contains("add --jwt-file"), "a job would wait for a person: {code:?}: {said}");
    let admin = world.admin.clone();
    let has_login = async || {
        let listed = send!(admin, "list tokens", token, list_tokens, v1::ListTokensRequest::default()).expect("tokens");
        listed.tokens.iter().any(|token| token.name.starts_with("login-"))
    };
    assert!(has_login().await);
    world.trial.pki.revoke("issuer-portal").expect("revoked");
    let begun = Instant::now();
    while run("get tenants --timeout 3s").0 == Some(0) {
        assert!(begun.elapsed() < HUNG_AFTER, "the replica has not loaded the revocation");
    }
    let (code, said) = run("whoami");
    assert!(code == Some(5) && said.contains("`roadstead login` logs in again"), "{code:?}: {said}");
    // Otherwise a browser could go on with its cookie at a portal with a new issuer.
    while has_login().await {
        assert!(begun.elapsed() < HUNG_AFTER, "the login's token is not revoked");
    }
    drop(portal);
    world.stop().await;
}
