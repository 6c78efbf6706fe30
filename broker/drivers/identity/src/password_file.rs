//! The `file` identity provider, which reads a mosquitto-go-auth password file.

use std::collections::HashMap;

use broker_config::{FileProvider, FileVersion};
use broker_logins::{Identity, ProviderRequest, ProviderResponse};
use futures::future::BoxFuture;
use tokio::sync::Mutex;

use crate::driver::ProviderClient;
use crate::http_service::{Service, Subject};
use crate::user_entry::hash_response;
use broker_remote::failure::{Failure, Result};
use broker_remote::secret_files;

pub(crate) struct PasswordFile {
    config: FileProvider,
    service: Option<Service>,
    loaded: Mutex<Loaded>,
}

#[derive(Default)]
struct Loaded {
    version: Option<FileVersion>,
    hashes: HashMap<String, String>,
}

impl PasswordFile {
    pub(crate) fn new(config: &FileProvider, requests_max: u32) -> Result<Self> {
        let service = config.superuser.as_ref().map(|http| Service::new(http, requests_max));
        Ok(Self { config: config.clone(), service: service.transpose()?, loaded: Mutex::default() })
    }

    async fn find_hash(&self, username: &str) -> Result<Option<String>> {
        let path = &self.config.path;
        let file = tokio::fs::metadata(path)
            .await
            .map_err(|e| Failure::from(e).context(path.display()))?;
        let version = Some(FileVersion::from_metadata(&file));
        let mut loaded = self.loaded.lock().await;
        if loaded.version != version {
            *loaded = Loaded { version, hashes: parse(&secret_files::read_text(path).await?) };
        }
        Ok(loaded.hashes.get(username).cloned())
    }
}

fn parse(text: &str) -> HashMap<String, String> {
    let lines = text.lines().map(str::trim).filter(|line| !line.starts_with('#'));
    lines.filter_map(|line| line.split_once(':')).map(|(n, h)| (n.into(), h.into())).collect()
}

impl ProviderClient for PasswordFile {
    fn decides_topics(&self) -> bool {
        self.service.as_ref().is_some_and(Service::decides_topics)
    }

    fn ask<'a>(
        &'a self,
        question: &'a ProviderRequest,
        _: u64,
    ) -> BoxFuture<'a, Result<ProviderResponse>> {
        Box::pin(async move {
            let user = Subject::named(&question.username);
            if let Some(service) = &self.service
                && let Some(answer) = service.authorize_topic(user, question).await?
            {
                return Ok(answer);
            }
            let Some(hash) = self.find_hash(&question.username).await? else {
                return Ok(ProviderResponse::NotMine);
            };
            let mut identity = Identity::named(&question.username);
            if let Some(service) = &self.service {
                service.add_permissions(user, &mut identity).await?;
            }
            hash_response(&hash, self.config.salt_encoding, identity)
        })
    }
}
