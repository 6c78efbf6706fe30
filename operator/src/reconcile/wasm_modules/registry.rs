//! Pulls the layer with a module from an OCI registry, with `oci-client`. IO.

use oci_client::client::{ClientConfig, ClientProtocol};
use oci_client::errors::OciDistributionError;
use oci_client::manifest::{
    IMAGE_MANIFEST_LIST_MEDIA_TYPE, IMAGE_MANIFEST_MEDIA_TYPE, OCI_IMAGE_INDEX_MEDIA_TYPE,
    OCI_IMAGE_MEDIA_TYPE,
};
use oci_client::secrets::RegistryAuth;
use oci_client::{Client, Reference, RegistryOperation};
use operator_core::kinds::extension::DIGEST_MISMATCH;
use operator_core::kinds::{Access, Image, Next, RegistryLogin};
use operator_core::policy::Problem;

use super::registry_proxy::Proxy;
use super::{failed, problem};

const MEDIA_TYPES: &[&str] = &[
    OCI_IMAGE_MEDIA_TYPE,
    OCI_IMAGE_INDEX_MEDIA_TYPE,
    IMAGE_MANIFEST_MEDIA_TYPE,
    IMAGE_MANIFEST_LIST_MEDIA_TYPE,
];

/// The layer that holds the module, with the first credentials that work.
pub(super) async fn pull(
    image: &Image,
    logins: &[RegistryLogin],
    access: &Access,
) -> Result<Vec<u8>, Problem> {
    let mut logins =
        logins.iter().cloned().map(|(user, password)| RegistryAuth::Basic(user, password));
    let mut login = logins.next().unwrap_or(RegistryAuth::Anonymous);
    loop {
        let proxy = Proxy::start(image, access).await?;
        match (pull_as(image, &login, &proxy).await, logins.next()) {
            // Registries also hide private repositories behind 404.
            (Err(_), Some(next)) if matches!(proxy.last_status(), Some(401 | 403 | 404)) => {
                login = next;
            }
            (result, _) => return result,
        }
    }
}

async fn pull_as(image: &Image, login: &RegistryAuth, proxy: &Proxy) -> Result<Vec<u8>, Problem> {
    let client = client(&proxy.address).await?;
    // The library's messages quote responses, which the status must not show.
    let explain = |error| match error {
        OciDistributionError::DigestError(_) => problem(
            DIGEST_MISMATCH,
            "the registry's content does not match its digest: push the image again",
        ),
        _ => proxy.last_problem().unwrap_or_else(|| failed("the registry's response is malformed")),
    };
    let tagged =
        Reference::with_tag(proxy.address.clone(), image.api_location().1, image.tag.clone());
    client.auth(&tagged, login, RegistryOperation::Pull).await.map_err(explain)?;
    let mut digest = image.digest;
    // An index comes first, if there is one.
    for _ in 0..2 {
        let reference =
            digest.map_or(tagged.clone(), |it| tagged.clone_with_digest(format!("sha256:{it}")));
        let (manifest, _) =
            client.pull_manifest_raw(&reference, login, MEDIA_TYPES).await.map_err(explain)?;
        match Next::of(&manifest).map_err(failed)? {
            Next::Manifest(inner) => digest = Some(inner),
            Next::Layer(digest) => {
                let (digest, mut layer) = (format!("sha256:{digest}"), Vec::new());
                let mut pulled = client.pull_blob(&reference, digest.as_str(), &mut layer).await;
                // Some registries require a login only for blobs.
                if pulled.is_err() && proxy.last_status() == Some(401) {
                    client.auth(&tagged, login, RegistryOperation::Pull).await.map_err(explain)?;
                    pulled = client.pull_blob(&reference, digest.as_str(), &mut layer).await;
                }
                return pulled.map(|()| layer).map_err(explain);
            }
        }
    }
    Err(failed("the image is an index of indexes: specify one manifest by its digest"))
}

/// The library reads the system's CAs although it does not use them here, and panics if there are none.
async fn client(proxy: &str) -> Result<Client, Problem> {
    let _ = (*broker_certificates::provider()).clone().install_default();
    let config = ClientConfig {
        protocol: ClientProtocol::Http,
        http_proxy: Some(format!("http://{proxy}")),
        ..ClientConfig::default()
    };
    let client = tokio::task::spawn_blocking(|| Client::try_from(config).ok()).await;
    client
        .ok()
        .flatten()
        .ok_or_else(|| failed("no system CAs found: install ca-certificates, or set SSL_CERT_FILE"))
}
