//! A group of three etcd members with mutual TLS and synced writes. Some benchmarks compare Roadstead with etcd.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use tonic::transport::Channel;

use crate::client::Credentials;
use crate::process::{Process, free_address, until};

/// The part of etcd's protocol that benchmarks use.
pub mod wire {
    #![allow(clippy::all, clippy::pedantic)]
    tonic::include_proto!("etcdserverpb");
}

use wire::kv_client::KvClient;

/// The number of members.
pub const MEMBERS: usize = 3;
/// Limit on the size of etcd's database, so large that a long benchmark does not reach it. etcd's default is 2 GiB.
const QUOTA_BYTES: u64 = 8 << 30;

/// A running group.
#[derive(Debug)]
pub struct Etcd {
    members: Vec<Process>,
    addresses: Vec<SocketAddr>,
    credentials: Credentials,
}

impl Etcd {
    /// Starts the members, each with a folder below `folder`, and waits until they answer.
    ///
    /// # Errors
    /// If a member does not answer.
    pub async fn start(program: &Path, folder: &Path) -> Result<Self> {
        let pki = Pki::make(folder)?;
        let clients = (0..MEMBERS).map(|_| free_address()).collect::<Result<Vec<_>>>()?;
        let peers = (0..MEMBERS).map(|_| free_address()).collect::<Result<Vec<_>>>()?;
        let all: Vec<String> = peers.iter().enumerate().map(|(number, address)| format!("m{number}=https://{address}")).collect();
        let mut members = Vec::new();
        for (number, (client, peer)) in clients.iter().zip(&peers).enumerate() {
            let mut command = Command::new(program);
            command
                .args(["--name", &format!("m{number}"), "--data-dir"])
                .arg(folder.join(format!("m{number}")))
                .args(["--listen-client-urls", &format!("https://{client}"), "--advertise-client-urls", &format!("https://{client}")])
                .args(["--listen-peer-urls", &format!("https://{peer}"), "--initial-advertise-peer-urls", &format!("https://{peer}")])
                .args([
                    "--initial-cluster",
                    &all.join(","),
                    "--initial-cluster-state",
                    "new",
                    "--client-cert-auth",
                    "--peer-client-cert-auth",
                ])
                .args(["--quota-backend-bytes", &QUOTA_BYTES.to_string(), "--log-level", "warn", "--max-txn-ops", "1024"]);
            for (flag, path) in pki.flags() {
                command.arg(flag).arg(path);
            }
            members.push(Process::start(&format!("etcd m{number}"), &mut command, &folder.join(format!("m{number}.log")))?);
        }
        let etcd = Self { members, addresses: clients, credentials: pki.credentials()? };
        for address in etcd.addresses.clone() {
            until("etcd answers", || async {
                let mut client = KvClient::new(etcd.credentials.channel(address)?);
                client.range(wire::RangeRequest { key: b"ready".to_vec(), serializable: false }).await.context("the first read failed")
            })
            .await?;
        }
        Ok(etcd)
    }

    /// A connection to a member.
    ///
    /// # Errors
    /// If the certificates cannot be used.
    pub fn client(&self, member: usize) -> Result<KvClient<Channel>> {
        Ok(KvClient::new(self.credentials.channel(self.addresses[member % MEMBERS])?))
    }

    /// The members' process ids.
    #[must_use]
    pub fn ids(&self) -> Vec<u32> {
        self.members.iter().map(Process::id).collect()
    }
}

/// A transaction that writes keys, and fails if one of the keys exists.
#[must_use]
pub fn put_if_absent(pairs: impl IntoIterator<Item = (Vec<u8>, Vec<u8>)>) -> wire::TxnRequest {
    let mut transaction = wire::TxnRequest::default();
    for (key, value) in pairs {
        transaction.compare.push(wire::Compare {
            result: wire::compare::CompareResult::Equal.into(),
            target: wire::compare::CompareTarget::Create.into(),
            key: key.clone(),
            target_union: Some(wire::compare::TargetUnion::CreateRevision(0)),
        });
        let put = wire::request_op::Request::RequestPut(wire::PutRequest { key, value });
        transaction.success.push(wire::RequestOp { request: Some(put) });
    }
    transaction
}

/// An authority and one certificate. All members and clients use the same certificate, because etcd checks only addresses in certificates.
struct Pki {
    authorities: PathBuf,
    certificate: PathBuf,
    key: PathBuf,
}

impl Pki {
    fn make(folder: &Path) -> Result<Self> {
        let authority_key = rcgen::KeyPair::generate().context("failed to make a key")?;
        let mut authority = rcgen::CertificateParams::new(Vec::new()).context("failed to describe an authority")?;
        authority.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let authority_pem = authority.self_signed(&authority_key).context("failed to sign an authority")?.pem();
        let issuer = rcgen::Issuer::new(authority, authority_key);
        let mut member =
            rcgen::CertificateParams::new(vec!["localhost".to_owned(), "127.0.0.1".to_owned()]).context("failed to describe a member")?;
        member.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth, rcgen::ExtendedKeyUsagePurpose::ClientAuth];
        let key = rcgen::KeyPair::generate().context("failed to make a key")?;
        let member_pem = member.signed_by(&key, &issuer).context("failed to sign a certificate")?.pem();
        let write = |name: &str, text: String| -> Result<PathBuf> {
            let path = folder.join(name);
            std::fs::write(&path, text).with_context(|| format!("failed to write {}", path.display()))?;
            Ok(path)
        };
        Ok(Self {
            authorities: write("ca.crt", authority_pem)?,
            certificate: write("member.crt", member_pem)?,
            key: write("member.key", key.serialize_pem())?,
        })
    }

    fn flags(&self) -> [(&'static str, &Path); 6] {
        [
            ("--cert-file", &self.certificate),
            ("--key-file", &self.key),
            ("--trusted-ca-file", &self.authorities),
            ("--peer-cert-file", &self.certificate),
            ("--peer-key-file", &self.key),
            ("--peer-trusted-ca-file", &self.authorities),
        ]
    }

    fn credentials(&self) -> Result<Credentials> {
        Credentials::read(&self.certificate, &self.key, &self.authorities, "localhost")
    }
}
