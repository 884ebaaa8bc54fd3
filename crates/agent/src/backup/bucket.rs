//! Lists the folders of a store, which restic cannot do, and reads and writes single files. Addresses and variables are those of restic.

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt, RetryConfig};

use super::bucket_client::BucketClient;
use crate::failed::Failed;
use crate::whole_file::replace;

/// How often a failed request is repeated. The caller waits for the answer.
const RETRIES: usize = 2;

type Error = Box<dyn std::error::Error + Send + Sync>;
/// Returns the value of one of restic's variables.
pub type Variables<'a> = &'a (dyn Fn(&str) -> Option<String> + Sync);

/// A folder in a bucket, or on this machine.
pub struct Folder<'a> {
    location: &'a str,
    bucket: Bucket<'a>,
}

impl<'a> Folder<'a> {
    #[must_use]
    pub fn at(location: &'a str, variable: Variables<'a>) -> Self {
        Self { location, bucket: Bucket { variable, client: BucketClient::trusting(variable("RESTIC_CACERT")) } }
    }

    /// Allows the time that a large file needs on a slow line.
    #[must_use]
    pub fn patient(mut self) -> Self {
        self.bucket.client.limit = std::time::Duration::from_secs(20 * 60);
        self
    }

    /// Whether a bucket refuses the credentials. `None` without an answer.
    pub async fn refuses(&self) -> Option<bool> {
        // The library has typed errors for single files, but not for lists.
        let ask = |Remote(store, folder)| async move {
            match store.head(&folder.join("roadstead-no-such-file")).await {
                Ok(_) | Err(object_store::Error::NotFound { .. }) => Ok(false),
                Err(object_store::Error::PermissionDenied { .. } | object_store::Error::Unauthenticated { .. }) => Ok(true),
                Err(error) => Err(error),
            }
        };
        self.call("reach", |_| Ok(false), ask).await.ok()
    }

    /// The names of its folders and files.
    ///
    /// # Errors
    /// The folder cannot be listed.
    pub async fn names(&self) -> Result<Vec<String>, Failed> {
        let local = |folder: &std::path::Path| {
            let entries = std::fs::read_dir(folder)?.collect::<Result<Vec<_>, _>>()?;
            Ok(entries.into_iter().filter_map(|entry| entry.file_name().into_string().ok()).collect())
        };
        self.call("list", local, |Remote(store, folder)| async move {
            let listed = store.list_with_delimiter(Some(&folder)).await?;
            let paths = listed.common_prefixes.iter().chain(listed.objects.iter().map(|file| &file.location));
            Ok(paths.filter_map(Path::filename).map(str::to_owned).collect())
        })
        .await
    }

    /// # Errors
    /// The file cannot be read.
    pub async fn read(&self, name: &str) -> Result<Vec<u8>, Failed> {
        let remote = |Remote(store, folder)| async move { Ok(store.get(&folder.join(name)).await?.bytes().await?.into()) };
        self.call(&format!("read {name} in"), |folder| std::fs::read(folder.join(name)), remote).await
    }

    /// The file appears only when it is complete.
    ///
    /// # Errors
    /// The file cannot be written.
    pub async fn write(&self, name: &str, content: Vec<u8>) -> Result<(), Failed> {
        let content = &bytes::Bytes::from(content);
        let local = |folder: &std::path::Path| std::fs::create_dir_all(folder).and_then(|()| replace(&folder.join(name), content, 0o600));
        let remote = |Remote(store, folder)| async move { store.put(&folder.join(name), content.clone().into()).await.map(drop) };
        self.call("write to", local, remote).await
    }

    /// # Errors
    /// The file cannot be deleted.
    pub async fn delete(&self, name: &str) -> Result<(), Failed> {
        let remote = |Remote(store, folder)| async move { store.delete(&folder.join(name)).await };
        self.call(&format!("delete {name} in"), |folder| std::fs::remove_file(folder.join(name)), remote).await
    }

    /// Calls `local` or `remote` with the folder. `remote` is called again if S3 has named another region.
    async fn call<T, F: Future<Output = object_store::Result<T>>>(
        &self,
        verb: &str,
        local: impl FnOnce(&std::path::Path) -> std::io::Result<T>,
        remote: impl Fn(Remote) -> F,
    ) -> Result<T, Failed> {
        let attempt = || async {
            let opened = self.bucket.open(self.location).map_err(|why| why.to_string())?;
            remote(opened).await.map_err(|why| why.to_string())
        };
        let result = match self.location.starts_with('/') {
            true => local(self.location.as_ref()).map_err(|why| why.to_string()),
            false => match attempt().await {
                Err(_) if self.bucket.client.region().is_some() => attempt().await,
                result => result,
            },
        };
        // S3 repeats a token in some refusals.
        let tokens = ["AWS_SESSION_TOKEN", "AZURE_ACCOUNT_SAS"].into_iter().filter_map(self.bucket.variable);
        let hidden = |why| tokens.fold(why, |text: String, token| text.replace(&token, "***"));
        result.map_err(|why| Failed::Refused(format!("cannot {verb} {}: {}", self.location, hidden(why))))
    }
}

/// A bucket, and a folder in it.
struct Remote(Box<dyn ObjectStore>, Path);

/// Credentials must be in the variables. Without any, the library would wait for a cloud's metadata service.
struct Bucket<'a> {
    variable: Variables<'a>,
    client: BucketClient,
}

impl Bucket<'_> {
    fn open(&self, location: &str) -> Result<Remote, Error> {
        let (kind, address) = location.split_once(':').unwrap_or_default();
        let (store, folder) = match (kind, address.split_once(':')) {
            ("s3", _) => self.s3(address)?,
            ("gs", Some((bucket, folder))) => (self.google(bucket)?, folder),
            ("azure", Some((container, folder))) => (self.azure(container)?, folder),
            _ => return Err("write an absolute folder, s3:HOST/BUCKET, gs:BUCKET:/ or azure:CONTAINER:/".into()),
        };
        Ok(Remote(store, Path::parse(folder)?))
    }

    /// Also returns the folder in the bucket.
    fn s3<'a>(&self, address: &'a str) -> Result<(Box<dyn ObjectStore>, &'a str), Error> {
        let (scheme, address) = address.split_once("://").unwrap_or(("https", address.trim_start_matches('/')));
        let (host, path) = address.trim_end_matches('/').split_once('/').ok_or("the address names no bucket")?;
        let (bucket, folder) = path.split_once('/').unwrap_or((path, ""));
        let region = self.client.region().or_else(|| ["AWS_DEFAULT_REGION", "AWS_REGION"].into_iter().find_map(self.variable));
        let settings = [
            Some(self.any_of(&[("AWS_ACCESS_KEY_ID", AmazonS3ConfigKey::AccessKeyId)])?),
            Some(self.any_of(&[("AWS_SECRET_ACCESS_KEY", AmazonS3ConfigKey::SecretAccessKey)])?),
            self.any_of(&[("AWS_SESSION_TOKEN", AmazonS3ConfigKey::Token)]).ok(),
            region.map(|region| (AmazonS3ConfigKey::Region, region)),
            // This host serves only the buckets of one region. The library's default is the host of the bucket's region.
            (host != "s3.amazonaws.com").then(|| (AmazonS3ConfigKey::Endpoint, format!("{scheme}://{host}"))),
        ];
        let store = settings.into_iter().flatten().fold(AmazonS3Builder::new(), |store, (key, value)| store.with_config(key, value));
        Ok((Box::new(store.with_bucket_name(bucket).with_retry(retries()).with_http_connector(self.client.clone()).build()?), folder))
    }

    fn google(&self, bucket: &str) -> Result<Box<dyn ObjectStore>, Error> {
        let (key, value) = self.any_of(&[
            ("GOOGLE_ACCESS_TOKEN", GoogleConfigKey::BearerToken),
            ("GOOGLE_APPLICATION_CREDENTIALS", GoogleConfigKey::ApplicationCredentials),
        ])?;
        let mut store = GoogleCloudStorageBuilder::new().with_bucket_name(bucket).with_config(key, value);
        if let Some(url) = (self.variable)("STORAGE_EMULATOR_HOST") {
            store = store.with_config(GoogleConfigKey::BaseUrl, url);
        }
        Ok(Box::new(store.with_retry(retries()).with_http_connector(self.client.clone()).build()?))
    }

    fn azure(&self, container: &str) -> Result<Box<dyn ObjectStore>, Error> {
        let ((), account) = self.any_of(&[("AZURE_ACCOUNT_NAME", ())])?;
        let (key, value) = self.any_of(&[
            ("AZURE_ACCOUNT_KEY", AzureConfigKey::AccessKey),
            ("AZURE_ACCOUNT_SAS", AzureConfigKey::SasKey),
            ("AZURE_FORCE_CLI_CREDENTIAL", AzureConfigKey::UseAzureCli),
        ])?;
        let suffix = (self.variable)("AZURE_ENDPOINT_SUFFIX").unwrap_or_else(|| "core.windows.net".to_owned());
        let endpoint = (self.variable)("AZURE_STORAGE_ENDPOINT").unwrap_or_else(|| format!("https://{account}.blob.{suffix}"));
        let store = MicrosoftAzureBuilder::new().with_endpoint(endpoint).with_account(account).with_container_name(container);
        Ok(Box::new(store.with_config(key, value).with_retry(retries()).with_http_connector(self.client.clone()).build()?))
    }

    /// The library's key and the value of the first of these variables that is set.
    fn any_of<K: Copy>(&self, choices: &[(&str, K)]) -> Result<(K, String), String> {
        let found = choices.iter().find_map(|(name, key)| Some((*key, (self.variable)(name)?)));
        found.ok_or_else(|| format!("{} is not set", Vec::from_iter(choices.iter().map(|it| it.0)).join(" or ")))
    }
}

fn retries() -> RetryConfig {
    RetryConfig { max_retries: RETRIES, ..RetryConfig::default() }
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderMap, StatusCode, Uri};
    use axum::response::{IntoResponse, Response};

    use super::*;

    /// Stands for the three clouds. The bucket `tenants` has the folders `eu/a.1` and `eu/b.2`, on two pages.
    async fn answer(uri: Uri, headers: HeaderMap) -> Response {
        let (signature, query) = (headers["authorization"].to_str().unwrap(), uri.query().unwrap());
        let (folder, next) = if query.contains("=more") { ("b.2", "") } else { ("a.1", "more") };
        let next = |tag: &str| if next.is_empty() { String::new() } else { format!("<{tag}>{next}</{tag}>") };
        if uri.path() != "/tenants" || !query.contains("prefix=eu%2F") {
            (StatusCode::NOT_FOUND, "no such bucket").into_response()
        } else if signature.starts_with("SharedKey account:") {
            let blobs = format!("<Blobs><BlobPrefix><Name>eu/{folder}/</Name></BlobPrefix></Blobs>");
            format!("<EnumerationResults>{blobs}{}</EnumerationResults>", next("NextMarker")).into_response()
        } else if signature == "Bearer a2V5" || signature.contains("/north/") {
            let folders = format!("<CommonPrefixes><Prefix>eu/{folder}/</Prefix></CommonPrefixes>");
            format!("<ListBucketResult>{folders}{}</ListBucketResult>", next("NextContinuationToken")).into_response()
        } else {
            (StatusCode::MOVED_PERMANENTLY, [("x-amz-bucket-region", "north")]).into_response()
        }
    }

    #[tokio::test]
    async fn every_kind_of_bucket_is_listed_to_its_last_page() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let server = tokio::spawn(axum::serve(listener, axum::Router::new().fallback(answer)).into_future());
        let variable = |name: &str| match name {
            "AWS_ACCESS_KEY_ID" | "AZURE_ACCOUNT_NAME" => Some("account".to_owned()),
            "AWS_SECRET_ACCESS_KEY" | "AZURE_ACCOUNT_KEY" | "GOOGLE_ACCESS_TOKEN" => Some("a2V5".to_owned()),
            "STORAGE_EMULATOR_HOST" | "AZURE_STORAGE_ENDPOINT" => Some(url.clone()),
            _ => None,
        };
        for location in [format!("s3:{url}/tenants/eu/").as_str(), "gs:tenants:/eu", "azure:tenants:/eu/"] {
            assert_eq!(Folder::at(location, &variable).names().await.unwrap(), ["a.1", "b.2"], "{location}");
        }
        assert!(Folder::at(&format!("s3:{url}/other"), &variable).names().await.unwrap_err().to_string().contains("no such bucket"));
        server.abort();
    }

    #[tokio::test]
    async fn missing_credentials_are_named() {
        let error = Folder::at("s3:http://127.0.0.1:1/tenants", &|_| None).names().await.unwrap_err().to_string();
        assert_eq!(error, "cannot list s3:http://127.0.0.1:1/tenants: AWS_ACCESS_KEY_ID is not set");
    }
}
