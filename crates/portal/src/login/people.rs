//! Logs a person in at the provider: with a browser (authorization code with PKCE), or with a printed code (RFC 8628).
//!
//! The portal keeps nothing between the steps, so any portal can take the next step. The caller keeps a random *seed*, from which the
//! state, the nonce and the verifier of PKCE follow. The provider's tokens never leave the portal.

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use ring::digest::{SHA256, digest};
use roadstead_wire::errors::ApiError;
use roadstead_wire::identity::Caller;
use serde_json::Value;
use tonic::Code;

use super::jwt::{self, Claims, Jwt, shown};
use super::messages::{LOGIN_PENDING, PrintedCode, SLOW_DOWN};
use super::provider::{Discovery, Provider, refused};
use super::settings::{Registration, secure_url};

/// The path to which the provider sends the browser back.
pub(crate) const CALLBACK: &str = "/login/callback";
/// The seconds between two polls, unless the provider names them (RFC 8628, section 3.2).
const POLL_INTERVAL_S: u64 = 5;

/// The provider for people.
pub(crate) struct People {
    pub(crate) provider: Provider,
    pub(crate) registration: Registration,
}

/// The state that belongs to a seed.
pub(crate) fn state(seed: &str) -> String {
    derived("state", seed)
}

fn derived(purpose: &str, seed: &str) -> String {
    hashed(&format!("{purpose} {seed}"))
}

fn hashed(text: &str) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(digest(&SHA256, text.as_bytes()))
}

fn form(fields: &[(&str, &str)]) -> String {
    form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish()
}

impl People {
    /// The address at which a browser logs in.
    pub(crate) async fn address(&self, seed: &str, state: &str) -> Result<String, ApiError> {
        let published = self.provider.published().await?;
        let endpoint = self.endpoint(published.discovery.authorization_endpoint.as_deref(), "authorization_endpoint")?;
        let query = form(&[
            ("response_type", "code"),
            ("client_id", &self.provider.issuer.audience),
            ("redirect_uri", &self.callback()),
            ("scope", &self.registration.scopes),
            ("state", state),
            ("nonce", &derived("nonce", seed)),
            ("code_challenge", &hashed(&derived("verifier", seed))),
            ("code_challenge_method", "S256"),
        ]);
        Ok(format!("{endpoint}{}{query}", if endpoint.contains('?') { '&' } else { '?' }))
    }

    /// The person who has logged in and got this code.
    pub(crate) async fn by_browser(&self, code: &str, seed: &str) -> Result<Caller, ApiError> {
        let (callback, verifier) = (self.callback(), derived("verifier", seed));
        let grant = [("grant_type", "authorization_code"), ("code", code), ("redirect_uri", &callback), ("code_verifier", &verifier)];
        self.redeem(&grant, Some(&derived("nonce", seed))).await
    }

    /// Asks the provider for a code that the person enters on any device.
    pub(crate) async fn printed_code(&self) -> Result<PrintedCode, ApiError> {
        let published = self.provider.published().await?;
        let Some(endpoint) = &published.discovery.device_authorization_endpoint else {
            return Err(refused(
                "the provider has no `device_authorization_endpoint`: turn its device flow on, or use a browser".to_owned(),
            ));
        };
        let answer = self.post(&published.discovery, endpoint, &[("scope", &self.registration.scopes)]).await?;
        let text = |name: &str| answer[name].as_str().map(str::to_owned);
        let read = || {
            Some(PrintedCode {
                device_code: text("device_code")?,
                user_code: text("user_code")?,
                // Google has its own name for this field.
                url: text("verification_uri").or_else(|| text("verification_url"))?,
                interval_s: answer["interval"].as_u64().unwrap_or(POLL_INTERVAL_S),
            })
        };
        read().ok_or_else(|| self.provider.failure("its answer lacks `device_code`, `user_code` or `verification_uri`"))
    }

    /// The person who has entered a printed code.
    pub(crate) async fn by_printed_code(&self, device_code: &str) -> Result<Caller, ApiError> {
        self.redeem(&[("grant_type", "urn:ietf:params:oauth:grant-type:device_code"), ("device_code", device_code)], None).await
    }

    async fn redeem(&self, grant: &[(&str, &str)], nonce: Option<&str>) -> Result<Caller, ApiError> {
        let (provider, published) = (&self.provider, self.provider.published().await?);
        let (issuer, discovery) = (&provider.issuer, &published.discovery);
        let answer = self.post(discovery, self.endpoint(discovery.token_endpoint.as_deref(), "token_endpoint")?, grant).await?;
        let text = answer["id_token"].as_str().ok_or_else(|| provider.failure("its answer has no `id_token`"))?;
        let refuse = |invalid| provider.refusal(&invalid);
        let token = Jwt::parse(text).map_err(refuse)?;
        let mut claims = provider.signed(&token).await?.clone();
        jwt::check(&claims, &issuer.url, &issuer.audience, jiff::Timestamp::now().as_second()).map_err(refuse)?;
        if let Some(nonce) = nonce {
            jwt::require(&claims, "nonce", nonce).map_err(refuse)?;
        }
        if claims.contains_key("azp") {
            jwt::require(&claims, "azp", &issuer.audience).map_err(refuse)?;
        }
        // Many providers leave groups and addresses out of the ID token.
        if let (Some(endpoint), Some(access)) = (&discovery.userinfo_endpoint, answer["access_token"].as_str())
            && issuer.mapping.lacks_claims(&claims)
        {
            let further = provider.get(endpoint, Some(format!("Bearer {access}"))).await;
            further.and_then(|further| merge(&mut claims, further)).map_err(|problem| provider.failure(&problem))?;
        }
        issuer.mapping.caller(&claims).map_err(refused)
    }

    /// Sends a form as the registered client.
    async fn post(&self, discovery: &Discovery, endpoint: &str, fields: &[(&str, &str)]) -> Result<Value, ApiError> {
        let (id, methods) = (self.provider.issuer.audience.as_str(), &discovery.token_endpoint_auth_methods_supported);
        let has_basic = methods.is_empty() || methods.iter().any(|method| method == "client_secret_basic");
        let (mut fields, mut authorization) = ([fields, &[("client_id", id)]].concat(), None);
        match self.registration.secret.as_deref() {
            Some(secret) if has_basic => {
                let parts = [id, secret].map(|part| String::from_iter(form_urlencoded::byte_serialize(part.as_bytes())));
                authorization = Some(format!("Basic {}", BASE64_STANDARD.encode(parts.join(":"))));
            }
            Some(secret) => fields.push(("client_secret", secret)),
            None => {}
        }
        let sent = self.provider.send(endpoint, authorization, Some(form(&fields))).await;
        let (status, answer) = sent.map_err(|problem| self.provider.failure(&problem))?;
        match answer["error"].as_str() {
            None if status.is_success() => Ok(answer),
            Some("authorization_pending") => Err(ApiError::new(Code::FailedPrecondition, LOGIN_PENDING, "the code is not confirmed yet")),
            Some("slow_down") => Err(ApiError::new(Code::FailedPrecondition, SLOW_DOWN, "the provider asks for longer pauses")),
            Some(error) if !status.is_server_error() => Err(refused(refusal_of_provider(error, answer["error_description"].as_str()))),
            _ => Err(self.provider.failure(&format!("{endpoint} answers with {status}"))),
        }
    }

    fn endpoint<'a>(&self, address: Option<&'a str>, name: &str) -> Result<&'a str, ApiError> {
        let secure = address.filter(|address| secure_url(address).is_ok());
        secure.ok_or_else(|| self.provider.failure(&format!("its configuration has no `{name}` with https://")))
    }

    fn callback(&self) -> String {
        format!("{}{CALLBACK}", self.registration.origin)
    }
}

/// Explains an error of OAuth 2.0.
#[must_use]
pub fn refusal_of_provider(error: &str, description: Option<&str>) -> String {
    let advice = match error {
        "invalid_client" => "check `people.clientId` and `people.clientSecret`",
        "invalid_scope" => "check `people.scopes`",
        "unauthorized_client" | "unsupported_grant_type" => "allow this kind of login for the client of `people.clientId`",
        _ => "log in again",
    };
    let text = description.map_or_else(|| error.to_owned(), |description| format!("{error}: {description}"));
    format!("the provider has refused the login with {}; {advice}", shown(Some(&text.into())))
}

/// Adds the claims of the UserInfo endpoint that the ID token lacks.
fn merge(claims: &mut Claims, mut further: Claims) -> Result<(), String> {
    if further.get("sub") != claims.get("sub") {
        return Err("its `userinfo_endpoint` names another `sub` than the ID token".to_owned());
    }
    // `email_verified` counts only for the address that came with it.
    match claims.get("email") {
        Some(email) if further.get("email") != Some(email) => further.remove("email_verified"),
        Some(_) => None,
        None => claims.remove("email_verified"),
    };
    for (name, value) in further {
        claims.entry(name).or_insert(value);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn further_claims_count_only_for_the_same_person_and_address() {
        let merged = |own: Value, further: Value| {
            let mut claims = serde_json::from_value(own).unwrap();
            merge(&mut claims, serde_json::from_value(further).unwrap()).map(|()| Value::Object(claims)).ok()
        };
        let own = json!({"sub": "1", "email": "a"});
        assert_eq!(merged(own.clone(), json!({"sub": "2", "groups": ["platform"]})), None);
        assert_eq!(merged(own.clone(), json!({"sub": "1", "email": "b", "email_verified": true})), Some(own.clone()));
        assert_eq!(merged(json!({"sub": "1", "email_verified": true}), own.clone()), Some(own.clone()));
        let verified = json!({"sub": "1", "email": "a", "email_verified": true});
        assert_eq!(merged(own, verified.clone()), Some(verified));
    }
}
