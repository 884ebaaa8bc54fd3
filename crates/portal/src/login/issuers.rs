//! The issuers that the file of `--logins` names now, and the sessions of the JWTs that programs send as bearer tokens.

use std::collections::HashMap;
use std::num::NonZeroU32;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

use roadstead_wire::errors::{ApiError, RETRY_FULL};
use roadstead_wire::identity::{Caller, token_digest};
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::Code;
use tracing::{info, warn};

use super::grants::{MAX_LOGINS, MAX_LOGINS_OF_NAME, PERSON_LIFE};
use super::jwt::{self, Jwt, shown};
use super::people::People;
use super::provider::{Provider, bad_jwt, refused};
use super::settings::Settings;
use crate::config::{Error, Fetch, LoginConfig, read};
use crate::session::{End, Session};

/// How often the file is checked for changes, and the sessions for their expiry.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The most logins in progress. Callers without any right can begin a login, and each one causes requests to the provider.
const MAX_IN_PROGRESS: usize = 64;

/// One version of the file.
pub(crate) struct Issuers {
    pub(crate) servers: Vec<String>,
    pub(crate) people: Option<People>,
    programs: Vec<Provider>,
    /// By the digests of their JWTs.
    sessions: Mutex<HashMap<[u8; 32], Arc<Session>>>,
}

impl Issuers {
    fn new(Settings { servers, people, programs }: Settings, fetch: Fetch) -> Self {
        let people = people.map(|(issuer, registration)| People { provider: Provider::new(issuer, fetch), registration });
        Self {
            servers,
            people,
            programs: programs.into_iter().map(|issuer| Provider::new(issuer, fetch)).collect(),
            sessions: Mutex::default(),
        }
    }

    pub(crate) fn people(&self) -> Result<&People, ApiError> {
        self.people.as_ref().ok_or_else(|| no_logins("the portal's file of logins has no `people`"))
    }

    /// The program that a JWT names, and how long the JWT stays valid.
    pub(crate) async fn program(&self, text: &str) -> Result<(Caller, Duration), ApiError> {
        let token = Jwt::parse(text).map_err(bad_jwt)?;
        let claimed = token.claimed_issuer();
        // Several entries may have the same issuer: Kubernetes clusters often do. The entry that got furthest explains a refusal best.
        let (mut unsigned, mut invalid, mut unmatched) = (None, None, None);
        for provider in self.programs.iter().filter(|provider| claimed.is_some_and(|claimed| *claimed == provider.issuer.url)) {
            let (issuer, signed) = (&provider.issuer, provider.signed(&token).await);
            let now_unix_s = jiff::Timestamp::now().as_second();
            match signed.map(|claims| (jwt::check(claims, &issuer.url, &issuer.audience, now_unix_s), issuer.mapping.caller(claims))) {
                Ok((Ok(rest_s), Ok(caller))) => return Ok((caller, Duration::from_secs(rest_s))),
                Ok((Ok(_), Err(why))) => unmatched = Some(refused(why)),
                Ok((Err(why), _)) => invalid = Some(provider.refusal(&why)),
                Err(error) => unsigned = Some(error),
            }
        }
        let unknown = || bad_jwt(format_args!("its claim `iss` is {}, and no entry of `programs` has this `issuer`", shown(claimed)));
        Err(unmatched.or(invalid).or(unsigned).unwrap_or_else(unknown))
    }

    /// The session of a JWT that is a bearer token. It ends when the JWT expires.
    pub(crate) async fn session(&self, text: &str, rate: NonZeroU32) -> Result<Arc<Session>, ApiError> {
        // Each call is checked, because the issuer may have withdrawn the key.
        let (caller, rest) = self.program(text).await?;
        let (digest, mut sessions) = (token_digest(text), self.sessions());
        if let Some(session) = sessions.get(&digest).filter(|session| !session.has_expired()) {
            return Ok(Arc::clone(session));
        }
        let of_name = || sessions.iter().filter(|(_, session)| session.links.caller.name == caller.name);
        let oldest = of_name().min_by_key(|(_, session)| session.expires).filter(|_| of_name().count() >= MAX_LOGINS_OF_NAME);
        if let Some(oldest) = oldest.map(|(digest, _)| *digest).and_then(|digest| sessions.remove(&digest)) {
            oldest.end(End::Forgotten);
        }
        if sessions.len() >= MAX_LOGINS {
            return Err(ApiError::overloaded(format!("this portal serves {MAX_LOGINS} JWTs, which is its limit"), RETRY_FULL));
        }
        let session = Arc::new(Session::without_token(caller, SystemTime::now() + rest.min(PERSON_LIFE), rate));
        if let Some(expired) = sessions.insert(digest, Arc::clone(&session)) {
            expired.end(End::Invalid);
        }
        Ok(session)
    }

    /// Ends the calls of all JWTs.
    pub(crate) fn end_all(&self, end: End) {
        self.sessions().drain().for_each(|(_, session)| session.end(end));
    }

    fn sweep(&self) {
        let mut sessions = self.sessions();
        sessions.extract_if(|_, session| session.has_expired()).for_each(|(_, session)| session.end(End::Invalid));
        sessions.values().for_each(|session| session.links.retire_old());
    }

    /// Reads what each provider publishes, so that the log shows a wrong setting before the first login.
    async fn try_providers(&self) {
        let reads = Vec::from_iter(self.providers().filter(|provider| provider.issuer.keys.is_none()).map(Provider::read_again));
        futures::future::join_all(reads).await;
    }

    fn providers(&self) -> impl Iterator<Item = &Provider> {
        self.people.iter().map(|people| &people.provider).chain(&self.programs)
    }

    fn sessions(&self) -> MutexGuard<'_, HashMap<[u8; 32], Arc<Session>>> {
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The logins of a portal.
pub(crate) struct Logins {
    pub(crate) config: LoginConfig,
    /// The file's text at the start.
    first_text: String,
    current: Mutex<Arc<Issuers>>,
    in_progress: Semaphore,
}

impl Logins {
    pub(crate) fn load(config: LoginConfig) -> Result<Self, Error> {
        let first_text = read(&config.file)?;
        let settings = Settings::parse(&first_text).map_err(|problem| Error::file(&config.file, problem))?;
        let current = Mutex::new(Arc::new(Issuers::new(settings, config.fetch)));
        Ok(Self { config, first_text, current, in_progress: Semaphore::new(MAX_IN_PROGRESS) })
    }

    pub(crate) fn issuers(&self) -> Arc<Issuers> {
        Arc::clone(&self.current.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Counts a step of a login until the permit is dropped.
    pub(crate) fn admit(&self) -> Result<SemaphorePermit<'_>, ApiError> {
        self.in_progress.try_acquire().map_err(|_| ApiError::overloaded("too many logins are in progress; try again", CHECK_INTERVAL))
    }

    /// Uses each change of the file, and ends expired sessions, until the future is dropped.
    pub(crate) async fn follow(&self) {
        let mut text = self.first_text.clone();
        loop {
            let issuers = self.issuers();
            let trying = async {
                issuers.try_providers().await;
                std::future::pending::<Settings>().await
            };
            let settings = tokio::select! {
                settings = self.next_settings(&issuers, &mut text) => settings,
                settings = trying => settings,
            };
            let next = Issuers::new(settings, self.config.fetch);
            next.providers().for_each(|provider| issuers.providers().for_each(|earlier| provider.inherit(earlier)));
            *self.current.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(next);
            issuers.end_all(End::Forgotten);
            info!(file = %self.config.file.display(), "reloaded the logins");
        }
    }

    /// Waits until the file has another text that is valid.
    async fn next_settings(&self, issuers: &Issuers, text: &mut String) -> Settings {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            issuers.sweep();
            let now = read(&self.config.file).unwrap_or_default();
            if now != std::mem::replace(text, now.clone()) {
                match Settings::parse(text) {
                    Ok(settings) => return settings,
                    Err(error) => warn!(error, "failed to reload the logins; the previous settings stay in use"),
                }
            }
        }
    }
}

pub(crate) fn no_logins(why: &str) -> ApiError {
    ApiError::new(Code::FailedPrecondition, "NO_LOGINS", why)
}
