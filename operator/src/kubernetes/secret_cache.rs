//! A compact cache of operator-created Secrets. There is one per user, and an unpacked Secret uses
//! four times the memory. IO.
//!
//! The resource version, which every reconcile compares, is stored directly. The rest is rarely
//! needed, and is unpacked on demand.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::{Resource, ResourceExt as _};
use kube_runtime::reflector::{Lookup, ObjectRef, Store};
use operator_core::cluster::adoption::is_orphan;
use operator_core::cluster::names::INSTANCE_LABEL;

use super::cache::{Change, Watches};

/// The entry that is the same in all Secrets of a cluster's users.
const CA: &str = "ca.crt";

/// The cache of operator-created Secrets.
#[derive(Clone)]
pub(crate) struct Secrets(Store<Packed>);

impl Secrets {
    /// Caches the Secrets that match a label selector, like [`Watches::cache`].
    pub(super) fn watch(
        watches: &mut Watches,
        labels: &str,
        on_event: impl Fn(&Change<'_, Secret>) + Send + 'static,
    ) -> Self {
        let mut shared = Shared::default();
        Self(watches.cache_as(Some(labels), move |secret| shared.pack(secret), on_event))
    }

    /// A Secret as it was last seen.
    pub(crate) fn get(&self, at: &ObjectRef<Secret>) -> Option<Arc<Secret>> {
        self.packed(at)?.unpack().map(Arc::new)
    }

    /// The version of a Secret as it was last seen.
    pub(crate) fn version(&self, at: &ObjectRef<Secret>) -> Option<String> {
        self.packed(at).map(|packed| packed.version.clone().into())
    }

    /// The Secrets without a controller that are labelled with a cluster's name, in some namespaces.
    pub(crate) fn orphans(&self, cluster: &str, is_in: impl Fn(&str) -> bool) -> Vec<Secret> {
        let found = self
            .0
            .state_filter(|it| it.orphan_of.as_deref() == Some(cluster) && is_in(&it.namespace));
        found.iter().filter_map(|packed| packed.unpack()).collect()
    }

    /// The Secrets of a namespace whose names have this prefix, by name.
    pub(super) fn with_prefix(
        &self,
        namespace: &str,
        prefix: &str,
    ) -> HashMap<String, Arc<Packed>> {
        let found =
            self.0.state_filter(|it| it.name.starts_with(prefix) && *it.namespace == *namespace);
        found.into_iter().map(|packed| (packed.name.to_string(), packed)).collect()
    }

    /// The cache's own copy of a Secret. Each version is another allocation.
    pub(super) fn packed(&self, at: &ObjectRef<Secret>) -> Option<Arc<Packed>> {
        let namespace = at.namespace.as_deref().unwrap_or_default();
        self.0.get(&ObjectRef::new(&at.name).within(namespace))
    }

    pub(super) fn store(&self) -> &Store<Packed> {
        &self.0
    }
}

/// A Secret as JSON, without its shared data.
#[derive(Clone)]
pub(super) struct Packed {
    namespace: Box<str>,
    name: Box<str>,
    version: Box<str>,
    /// The cluster in its label, if nothing controls it.
    orphan_of: Option<Box<str>>,
    rest: Box<[u8]>,
    ca: Option<Arc<[u8]>>,
}

impl Packed {
    pub(super) fn unpack(&self) -> Option<Secret> {
        let mut secret: Secret = serde_json::from_slice(&self.rest).ok()?;
        if let Some(ca) = &self.ca {
            let data = secret.data.get_or_insert_default();
            data.insert(CA.to_owned(), ByteString(ca.to_vec()));
        }
        Some(secret)
    }
}

impl Lookup for Packed {
    type DynamicType = ();

    fn kind((): &()) -> Cow<'_, str> {
        <Secret as Resource>::kind(&())
    }

    fn group((): &()) -> Cow<'_, str> {
        <Secret as Resource>::group(&())
    }

    fn version((): &()) -> Cow<'_, str> {
        <Secret as Resource>::version(&())
    }

    fn plural((): &()) -> Cow<'_, str> {
        <Secret as Resource>::plural(&())
    }

    fn name(&self) -> Option<Cow<'_, str>> {
        Some(Cow::Borrowed(&self.name))
    }

    fn namespace(&self) -> Option<Cow<'_, str>> {
        Some(Cow::Borrowed(&self.namespace))
    }

    // The store would otherwise duplicate these two values.
    fn resource_version(&self) -> Option<Cow<'_, str>> {
        None
    }

    fn uid(&self) -> Option<Cow<'_, str>> {
        None
    }
}

/// Interned data that several Secrets share.
#[derive(Default)]
struct Shared(HashSet<Arc<[u8]>>);

impl Shared {
    fn pack(&mut self, secret: &Secret) -> Packed {
        let mut rest = secret.clone();
        let ca = rest.data.as_mut().and_then(|data| data.remove(CA));
        let part = |part: &Option<String>| part.clone().unwrap_or_default().into();
        let metadata = &secret.metadata;
        Packed {
            namespace: part(&metadata.namespace),
            name: part(&metadata.name),
            version: part(&metadata.resource_version),
            orphan_of: secret
                .labels()
                .get(INSTANCE_LABEL)
                .filter(|_| is_orphan(metadata))
                .map(|name| name.as_str().into()),
            rest: serde_json::to_vec(&rest).unwrap_or_default().into(),
            ca: ca.map(|ca| self.intern(ca.0)),
        }
    }

    fn intern(&mut self, bytes: Vec<u8>) -> Arc<[u8]> {
        if let Some(known) = self.0.get(bytes.as_slice()) {
            return Arc::clone(known);
        }
        self.0.retain(|known| Arc::strong_count(known) > 1);
        let bytes: Arc<[u8]> = bytes.into();
        self.0.insert(Arc::clone(&bytes));
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret(name: &str, ca: Option<&str>) -> Secret {
        let ca = ca.map(|ca| format!(", ca.crt: {ca}")).unwrap_or_default();
        let text = format!(
            "{{metadata: {{name: {name}, namespace: iot, resourceVersion: '7', labels: {{a: b}}}}, \
             type: Opaque, data: {{password: cA=={ca}}}}}"
        );
        serde_yaml::from_str(&text).unwrap()
    }

    #[test]
    fn a_cached_secret_is_returned_unchanged_and_shared_values_are_stored_once() {
        let mut shared = Shared::default();
        let secrets = [secret("a", Some("Y2E=")), secret("b", Some("Y2E=")), secret("c", None)];
        let packed = secrets.each_ref().map(|secret| shared.pack(secret));
        for (packed, secret) in packed.iter().zip(&secrets) {
            assert_eq!(packed.unpack().as_ref(), Some(secret));
        }
        let [first, second, _] = &packed;
        assert!(Arc::ptr_eq(first.ca.as_ref().unwrap(), second.ca.as_ref().unwrap()));
    }

    #[test]
    fn values_that_no_secret_references_are_evicted() {
        let mut shared = Shared::default();
        drop(shared.pack(&secret("a", Some("Y2E="))));
        let _kept = shared.pack(&secret("a", Some("Y2I=")));
        assert_eq!(shared.0.len(), 1);
    }
}
