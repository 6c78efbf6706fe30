//! Authentication and authorisation by a web service that was written for EMQX.

mod request;
mod response;

use broker_config::{HttpTemplate, TemplatePurpose};
use broker_logins::{ProviderRequest, ProviderResponse, Refusal};
use broker_remote::failure::Result;
use broker_remote::http_client::{Endpoint, TemplatedEndpoint};
use broker_remote::pool::Pool;
use broker_remote::secret_files::{read_optional_secret, read_secret};
use futures::future::BoxFuture;

use crate::driver::ProviderClient;
use request::Texts;

pub(crate) struct TemplatedService {
    config: HttpTemplate,
    purpose: TemplatePurpose,
    pool: Pool<TemplatedEndpoint>,
}

impl TemplatedService {
    pub(crate) fn new(
        config: &HttpTemplate,
        purpose: TemplatePurpose,
        requests_max: u32,
    ) -> Result<Self> {
        let endpoint = TemplatedEndpoint(Endpoint::new(config.split_url().0, &config.tls)?);
        Ok(Self {
            config: config.clone(),
            purpose,
            pool: Pool::new(endpoint, requests_max.try_into().ok()),
        })
    }

    /// Reads the parts of the template that may be in files.
    async fn load_texts(&self) -> Result<Texts<'_>> {
        let mut headers = Vec::new();
        for (name, value) in &self.config.headers {
            headers.push((name.as_str(), read_secret(value).await?));
        }
        Ok(Texts {
            method: self.config.method,
            target: self.config.split_url().1,
            query: read_optional_secret(self.config.query.as_ref()).await?,
            headers,
            body: read_optional_secret(self.config.body.as_ref()).await?,
        })
    }
}

impl ProviderClient for TemplatedService {
    fn concerns(&self, _: &ProviderRequest) -> bool {
        true
    }

    fn ask<'a>(
        &'a self,
        question: &'a ProviderRequest,
        _: u64,
    ) -> BoxFuture<'a, Result<ProviderResponse>> {
        Box::pin(async move {
            // A client must not be able to cause a provider failure, or to skip the service.
            let Some(request) = request::render(&self.load_texts().await?, self.purpose, question)?
            else {
                return Ok(ProviderResponse::Refused(Refusal::Denied));
            };
            let (status, body) = self.pool.send(&request).await?;
            response::parse_response(self.purpose, status, &body, &question.username)
        })
    }
}
