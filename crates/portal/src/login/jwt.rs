//! Reads a signed JWT (RFC 7519), and checks its signature and its standard claims.
//!
//! Only algorithms with public keys are accepted, and only the provider's own keys: nothing in a JWT's header can supply a key.

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use ring::signature::{self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm};
use serde::Deserialize;
use serde_json::{Map, Value};

/// How far the provider's clock may be ahead, in seconds.
const CLOCK_SKEW_S: i64 = 60;
/// The most characters of a claim in a message.
const SHOWN_CHARS: usize = 300;

pub(crate) type Claims = Map<String, Value>;

/// Why a JWT is refused.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Invalid {
    #[error("it is not a signed JWT")]
    Malformed,
    #[error("its header has `alg` {0}; the portal accepts RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384 and EdDSA")]
    Algorithm(String),
    #[error("no key of the issuer has signed it (`kid` is {0})")]
    Signature(String),
    #[error("its claim `{claim}` is {found}, but must be {wanted:?}")]
    Claim { claim: &'static str, found: String, wanted: String },
    #[error("it has no claim `exp`; the portal accepts only JWTs that expire")]
    Endless,
    #[error("it expired {0} s ago (claim `exp`); get a new JWT, or check the clocks")]
    Expired(i64),
    #[error("it is valid only in {0} s (claim `nbf`); check the clocks")]
    Early(i64),
}

/// The public keys of a provider (RFC 7517).
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct KeySet {
    keys: Vec<Key>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct Key {
    kty: String,
    kid: Option<String>,
    r#use: Option<String>,
    crv: String,
    n: String,
    e: String,
    x: String,
    y: String,
}

#[derive(Clone, Copy)]
enum Algorithm {
    Rsa(&'static RsaParameters),
    /// The curve's name, and the algorithm.
    Curve(&'static str, &'static dyn VerificationAlgorithm),
}

impl Algorithm {
    fn named(name: &str) -> Option<Self> {
        Some(match name {
            "RS256" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
            "RS384" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
            "RS512" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
            "PS256" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA256),
            "PS384" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA384),
            "PS512" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA512),
            "ES256" => Self::Curve("P-256", &signature::ECDSA_P256_SHA256_FIXED),
            "ES384" => Self::Curve("P-384", &signature::ECDSA_P384_SHA384_FIXED),
            "EdDSA" | "Ed25519" => Self::Curve("Ed25519", &signature::ED25519),
            _ => return None,
        })
    }
}

impl Key {
    /// `Some` if this key has made the signature.
    fn verify(&self, algorithm: Algorithm, message: &[u8], signature: &[u8]) -> Option<()> {
        // Some providers write a leading zero, which ring refuses.
        let number = |text: &str| decode(text).map(|bytes| Vec::from_iter(bytes.into_iter().skip_while(|byte| *byte == 0)));
        match algorithm {
            Algorithm::Rsa(parameters) if self.kty == "RSA" => {
                RsaPublicKeyComponents { n: number(&self.n)?, e: number(&self.e)? }.verify(parameters, message, signature).ok()
            }
            Algorithm::Curve(curve, algorithm) if self.crv == curve => {
                // The byte 4 begins an uncompressed point.
                let point = if self.kty == "EC" { [vec![4], decode(&self.x)?, decode(&self.y)?].concat() } else { decode(&self.x)? };
                UnparsedPublicKey::new(algorithm, point).verify(message, signature).ok()
            }
            Algorithm::Rsa(_) | Algorithm::Curve(..) => None,
        }
    }
}

/// A JWT whose signature is not checked yet.
pub(crate) struct Jwt<'a> {
    signed: &'a str,
    signature: Vec<u8>,
    algorithm: Algorithm,
    header: Claims,
    claims: Claims,
}

impl<'a> Jwt<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<Self, Invalid> {
        let object = |part: &str| serde_json::from_slice::<Claims>(&decode(part)?).ok();
        let parts = || {
            let (signed, signature) = text.rsplit_once('.')?;
            let (header, claims) = signed.split_once('.')?;
            // `crit` names extensions that a reader must understand.
            Some((signed, decode(signature)?, object(header).filter(|header| !header.contains_key("crit"))?, object(claims)?))
        };
        let (signed, signature, header, claims) = parts().ok_or(Invalid::Malformed)?;
        let algorithm = header.get("alg").and_then(Value::as_str).and_then(Algorithm::named);
        Ok(Self { signed, signature, algorithm: algorithm.ok_or_else(|| Invalid::Algorithm(shown(header.get("alg"))))?, header, claims })
    }

    /// The claim `iss`. It only selects the keys.
    pub(crate) fn claimed_issuer(&self) -> Option<&Value> {
        self.claims.get("iss")
    }

    /// The claims, if one of the keys has signed them.
    pub(crate) fn signed_by(&self, keys: &KeySet) -> Result<&Claims, Invalid> {
        let id = self.header.get("kid").and_then(Value::as_str);
        let fits = |key: &&Key| key.r#use.as_deref().is_none_or(|purpose| purpose == "sig") && (id.is_none() || key.kid.as_deref() == id);
        let found = keys.keys.iter().filter(fits).find_map(|key| key.verify(self.algorithm, self.signed.as_bytes(), &self.signature));
        found.map(|()| &self.claims).ok_or_else(|| Invalid::Signature(shown(self.header.get("kid"))))
    }
}

/// Checks issuer, audience and validity. Returns the seconds for which the claims stay valid.
pub(crate) fn check(claims: &Claims, issuer: &str, audience: &str, now_unix_s: i64) -> Result<u64, Invalid> {
    require(claims, "iss", issuer)?;
    if !claims.get("aud").and_then(Value::as_array).is_some_and(|all| all.iter().any(|one| one == audience)) {
        require(claims, "aud", audience)?;
    }
    let from_now = |claim: &str| claims.get(claim).and_then(Value::as_f64).map(|time| (time as i64).saturating_sub(now_unix_s));
    match (from_now("nbf"), from_now("exp")) {
        (_, None) => Err(Invalid::Endless),
        (_, Some(rest @ ..=0)) => Err(Invalid::Expired(rest.saturating_neg())),
        (Some(wait), _) if wait > CLOCK_SKEW_S => Err(Invalid::Early(wait)),
        (_, Some(rest)) => Ok(rest.unsigned_abs()),
    }
}

/// Checks that a claim has this value.
pub(crate) fn require(claims: &Claims, claim: &'static str, wanted: &str) -> Result<(), Invalid> {
    match claims.get(claim) {
        Some(found) if found == wanted => Ok(()),
        found => Err(Invalid::Claim { claim, found: shown(found), wanted: wanted.to_owned() }),
    }
}

/// A value for a message: JSON of limited length, or `missing`.
pub(crate) fn shown(value: Option<&Value>) -> String {
    let text = value.map_or_else(|| "missing".to_owned(), Value::to_string);
    text.char_indices().nth(SHOWN_CHARS).map_or_else(|| text.clone(), |(end, _)| format!("{}…", &text[..end]))
}

fn decode(text: &str) -> Option<Vec<u8>> {
    BASE64_URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use ring::signature::{Ed25519KeyPair, KeyPair};
    use serde_json::json;

    use super::*;

    /// A JWT with this header, and the keys that verify it.
    fn signed(header: &Value) -> (String, KeySet) {
        let pair = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap();
        let message = [header, &json!({"sub": "ada"})].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let key = json!({"kty": "OKP", "crv": "Ed25519", "kid": "a", "x": BASE64_URL_SAFE_NO_PAD.encode(pair.public_key())});
        let keys = serde_json::from_value(json!({"keys": [{"kty": "unknown"}, key]})).unwrap();
        (format!("{message}.{}", BASE64_URL_SAFE_NO_PAD.encode(pair.sign(message.as_bytes()))), keys)
    }

    fn verify(text: &str, keys: &KeySet) -> Result<Claims, Invalid> {
        Jwt::parse(text)?.signed_by(keys).cloned()
    }

    #[test]
    fn the_header_must_name_the_algorithm_and_the_key_that_have_signed() {
        for (header, result) in [
            (json!({"alg": "EdDSA", "kid": "a"}), Ok(())),
            (json!({"alg": "EdDSA"}), Ok(())),
            (json!({"alg": "EdDSA", "kid": "b"}), Err(Invalid::Signature("\"b\"".into()))),
            (json!({"alg": "RS256", "kid": "a"}), Err(Invalid::Signature("\"a\"".into()))),
            (json!({"alg": "none"}), Err(Invalid::Algorithm("\"none\"".into()))),
            (json!({"alg": "HS256", "kid": "a"}), Err(Invalid::Algorithm("\"HS256\"".into()))),
            (json!({"alg": "EdDSA", "crit": ["b64"]}), Err(Invalid::Malformed)),
        ] {
            let (text, keys) = signed(&header);
            assert_eq!(verify(&text, &keys).map(|_| ()), result, "{header}");
        }
    }

    #[test]
    fn issuer_audience_and_validity_are_checked() {
        let with = |claim: &str, value: Value| {
            let mut claims: Claims = serde_json::from_value(json!({"iss": "https://a", "aud": "portal", "exp": 1100})).unwrap();
            claims.insert(claim.to_owned(), value);
            check(&claims, "https://a", "portal", 1000)
        };
        assert_eq!([with("aud", json!(["other", "portal"])), with("nbf", json!(1060))], [Ok(100), Ok(100)]);
        assert!(matches!(with("iss", json!("https://a/")), Err(Invalid::Claim { claim: "iss", .. })));
        assert!(matches!(with("aud", json!(["other"])), Err(Invalid::Claim { claim: "aud", .. })));
        assert_eq!(with("exp", json!(1000)), Err(Invalid::Expired(0)));
        assert_eq!(with("exp", json!(-1e300)), Err(Invalid::Expired(i64::MAX)));
        assert_eq!(with("exp", json!("1100")), Err(Invalid::Endless));
        assert_eq!(with("nbf", json!(1061)), Err(Invalid::Early(61)));
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn no_changed_jwt_is_accepted(at in any::<prop::sample::Index>(), length in 0..3_usize, other in "[A-Za-z0-9._é-]{0,3}") {
            let (text, keys) = signed(&json!({"alg": "EdDSA", "kid": "a"}));
            let (mut changed, start) = (text.clone(), at.index(text.len() - length));
            changed.replace_range(start..start + length, &other);
            prop_assert_eq!(verify(&changed, &keys).is_ok(), changed == text);
        }
    }
}
