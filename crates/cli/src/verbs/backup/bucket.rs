//! Lists the folders of a store, which restic cannot do. For S3, it reads the variables that restic reads.

use std::time::Duration;

use axum::http::Request;
use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};

use crate::failure::Failure;

const PAGE_WITHIN: Duration = Duration::from_secs(60);
/// A page has up to 1,000 folders.
const MAX_PAGES: usize = 10_000;
const BY_HAND: &str = "or list the store's folders with the provider's own program, and add their names to this command";

pub(super) async fn folders(location: &str) -> Result<Vec<String>, Failure> {
    let failed = |why: String| Failure::failed(format!("cannot list {location}: {why}"));
    if location.starts_with('/') {
        let entries = std::fs::read_dir(location).and_then(Iterator::collect::<Result<Vec<_>, _>>).map_err(|it| failed(it.to_string()))?;
        return Ok(entries.into_iter().filter_map(|entry| entry.file_name().into_string().ok()).collect());
    }
    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let listed = match Bucket::of(location, variable) {
        Ok(bucket) => bucket.folders().await,
        Err(why) => Err(why),
    };
    listed.map_err(|why| failed(why).hint(format!("correct this, {BY_HAND}")))
}

struct Bucket {
    scheme: &'static str,
    host: String,
    /// The path of requests, with the bucket's name.
    path: String,
    /// Empty, or the store's folder with a final slash.
    prefix: String,
    region: String,
    key_id: String,
    secret: String,
    token: Option<String>,
    /// The file with the authorities to trust.
    authorities: Option<String>,
}

impl Bucket {
    fn of(location: &str, variable: impl Fn(&str) -> Option<String>) -> Result<Self, String> {
        let address = location.strip_prefix("s3:").ok_or("only folders and S3 buckets can be listed")?;
        let (scheme, address) = match address.strip_prefix("http://") {
            Some(rest) => ("http", rest),
            None => ("https", address.trim_start_matches("https:").trim_start_matches('/')),
        };
        let (host, path) = address.trim_end_matches('/').split_once('/').ok_or("the address names no bucket")?;
        let (bucket, prefix) = path.split_once('/').map_or((path, String::new()), |(bucket, folder)| (bucket, format!("{folder}/")));
        let needed = |name: &str| variable(name).ok_or_else(|| format!("{name} is not set"));
        Ok(Self {
            scheme,
            host: host.to_owned(),
            path: format!("/{bucket}/"),
            prefix,
            region: variable("AWS_DEFAULT_REGION").or_else(|| variable("AWS_REGION")).unwrap_or_else(|| "us-east-1".to_owned()),
            key_id: needed("AWS_ACCESS_KEY_ID")?,
            secret: needed("AWS_SECRET_ACCESS_KEY")?,
            token: variable("AWS_SESSION_TOKEN"),
            authorities: variable("RESTIC_CACERT"),
        })
    }

    async fn folders(mut self) -> Result<Vec<String>, String> {
        let (mut folders, mut after) = (Vec::new(), String::new());
        for _ in 0..MAX_PAGES {
            let query = format!("{after}delimiter=%2F&list-type=2&prefix={}", escaped(&self.prefix));
            let page = tokio::time::timeout(PAGE_WITHIN, self.get(&query)).await.map_err(|_| "the store does not answer")??;
            // A refusal names the bucket's region.
            if let Some(region) = elements(&page, "Region").next().filter(|region| *region != self.region) {
                self.region = region.to_owned();
                continue;
            }
            if !page.contains("<ListBucketResult") {
                return Err(elements(&page, "Message").next().unwrap_or("the answer is no list of a bucket").to_owned());
            }
            let prefixes = elements(&page, "CommonPrefixes").flat_map(|it| elements(it, "Prefix"));
            folders.extend(prefixes.filter_map(|prefix| prefix.trim_end_matches('/').rsplit('/').next()).map(str::to_owned));
            match elements(&page, "NextContinuationToken").find(|token| !token.is_empty()) {
                Some(token) => after = format!("continuation-token={}&", escaped(&token.replace("&amp;", "&"))),
                None => return Ok(folders),
            }
        }
        Err("the list does not end".to_owned())
    }

    /// Returns the body of any answer. The client for Kubernetes is this program's only client for HTTPS.
    async fn get(&self, query: &str) -> Result<String, String> {
        let text = |error: &dyn std::fmt::Display| error.to_string();
        let mut config = kube::Config::new(format!("{}://{}", self.scheme, self.host).parse().map_err(|it| text(&it))?);
        config.root_cert_file = self.authorities.as_ref().map(Into::into);
        config.proxy_url = roadstead_controllers::kube_api::proxy_for(&config.cluster_url);
        let client = kube::Client::try_from(config).map_err(|it| text(&it))?;
        let headers = self.signed_headers(query, &jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string());
        let request = headers.into_iter().fold(Request::get(format!("{}?{query}", self.path)), |it, (name, value)| it.header(name, value));
        let answer = client.send(request.body(Vec::new().into()).map_err(|it| text(&it))?).await.map_err(|it| text(&it))?;
        Ok(String::from_utf8_lossy(&answer.into_body().collect_bytes().await.map_err(|it| text(&it))?).into_owned())
    }

    /// Signature Version 4. The parameters of `query` must be sorted.
    fn signed_headers(&self, query: &str, time: &str) -> Vec<(&'static str, String)> {
        let no_body = hex(&Sha256::digest(b""));
        let mut headers = vec![("host", self.host.clone()), ("x-amz-content-sha256", no_body.clone()), ("x-amz-date", time.to_owned())];
        headers.extend(self.token.clone().map(|token| ("x-amz-security-token", token)));
        let names = Vec::from_iter(headers.iter().map(|(name, _)| *name)).join(";");
        let lines = Vec::from_iter(headers.iter().map(|(name, value)| format!("{name}:{value}\n"))).concat();
        let request = hex(&Sha256::digest(format!("GET\n{}\n{query}\n{lines}\n{names}\n{no_body}", self.path)));
        let scope = format!("{}/{}/s3/aws4_request", time.split('T').next().unwrap_or_default(), self.region);
        let key = scope.split('/').fold(format!("AWS4{}", self.secret).into_bytes(), |key, part| hmac(&key, part));
        let signature = hex(&hmac(&key, &format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{request}")));
        headers.push((
            "authorization",
            format!("AWS4-HMAC-SHA256 Credential={}/{scope},SignedHeaders={names},Signature={signature}", self.key_id),
        ));
        headers
    }
}

fn hmac(key: &[u8], text: &str) -> Vec<u8> {
    Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes keys of any length").chain_update(text).finalize().into_bytes().to_vec()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn escaped(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    text.bytes().map(|byte| if is_plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") }).collect()
}

/// The contents of the XML elements with this name, which have no attributes.
fn elements<'a>(xml: &'a str, name: &str) -> std::vec::IntoIter<&'a str> {
    let (start, end) = (format!("<{name}>"), format!("</{name}>"));
    Vec::from_iter(xml.split(&start).skip(1).filter_map(|rest| Some(rest.split_once(&end)?.0))).into_iter()
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderMap, StatusCode, Uri};

    use super::*;

    fn bucket(location: &str) -> Bucket {
        let example =
            [("AWS_ACCESS_KEY_ID", "AKIAIOSFODNN7EXAMPLE"), ("AWS_SECRET_ACCESS_KEY", "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY")];
        Bucket::of(location, |name| example.iter().find(|it| it.0 == name).map(|it| it.1.to_owned())).unwrap()
    }

    #[test]
    fn the_signature_is_that_of_the_example_in_the_manual_of_s3() {
        let example = Bucket { path: "/".to_owned(), ..bucket("s3:examplebucket.s3.amazonaws.com/any") };
        let (_, authorization) = example.signed_headers("max-keys=2&prefix=J", "20130524T000000Z").pop().unwrap();
        assert!(authorization.ends_with("=34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7"), "{authorization}");
    }

    #[tokio::test]
    async fn a_listing_learns_the_region_and_reads_every_page() {
        let answer = async |uri: Uri, headers: HeaderMap| {
            let page = |folder: &str, more: &str| {
                let folder = format!("<CommonPrefixes><Prefix>eu/{folder}/</Prefix></CommonPrefixes>");
                (StatusCode::OK, format!("<ListBucketResult><Prefix>eu/</Prefix>{more}{folder}</ListBucketResult>"))
            };
            match uri.to_string().as_str() {
                _ if !headers["authorization"].to_str().unwrap().contains("/north/") => {
                    (StatusCode::BAD_REQUEST, "<Error><Region>north</Region></Error>".to_owned())
                }
                "/tenants/?delimiter=%2F&list-type=2&prefix=eu%2F" => page("a.1", "<NextContinuationToken>x=</NextContinuationToken>"),
                "/tenants/?continuation-token=x%3D&delimiter=%2F&list-type=2&prefix=eu%2F" => page("b.2", ""),
                _ => (StatusCode::NOT_FOUND, "<Error><Message>no such bucket</Message></Error>".to_owned()),
            }
        };
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let server = tokio::spawn(axum::serve(listener, axum::Router::new().fallback(answer)).into_future());
        assert_eq!(bucket(&format!("s3:http://{address}/tenants/eu/")).folders().await.unwrap(), ["a.1", "b.2"]);
        assert_eq!(bucket(&format!("s3:http://{address}/other")).folders().await.unwrap_err(), "no such bucket");
        server.abort();
    }
}
