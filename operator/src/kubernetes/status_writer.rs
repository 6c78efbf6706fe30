//! Writes statuses, even if the installed CRD is older than the operator. IO.
//!
//! Server-side apply rejects the whole status if the CRD lacks a field, so the writer then omits
//! that field. Each change is tried in full first, so upgrading the CRDs needs no restart.

use std::collections::{BTreeSet, HashMap};
use std::fmt::Debug;

use kube::api::{Api, Patch, PatchParams};
use kube::{Resource, ResourceExt};
use operator_core::cluster::names::MANAGER;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::RawObject;

/// Paths of fields without list indices, as `status.plan.reason`.
type Fields = BTreeSet<String>;

/// Writes statuses, and remembers the fields that each kind's CRD has refused.
#[derive(Debug, Default)]
pub struct StatusWriter {
    undeclared: Mutex<HashMap<String, Fields>>,
}

impl StatusWriter {
    /// Replaces the status of `object`. Returns `false` without a request if the new status differs
    /// only in fields that the CRD has refused.
    ///
    /// # Errors
    /// Any other refusal or failure of the API server.
    pub async fn write<K>(
        &self,
        api: &Api<K>,
        object: &K,
        status: &impl Serialize,
    ) -> Result<bool, kube::Error>
    where
        K: Resource<DynamicType = ()> + Clone + Debug + Serialize + DeserializeOwned,
    {
        let (kind, name) = (K::kind(&()).into_owned(), object.name_any());
        let mut body = json!({
            "apiVersion": K::api_version(&()),
            "kind": kind,
            "metadata": {"name": name, "uid": object.uid()},
            "status": status,
        });
        let known = self.undeclared.lock().get(&kind).cloned().unwrap_or_default();
        if !known.is_empty()
            && without_fields(body.clone(), &known)["status"]
                == without_fields(json!(object), &known)["status"]
        {
            return Ok(false);
        }
        let params = PatchParams::apply(MANAGER).force();
        // The response is the whole object, which may be unreadable.
        let api = RawObject::api::<K>(&api.clone().into_client(), object.namespace().as_deref());
        let mut refused = Fields::new();
        // A refusal names only some of the fields. Each round removes at least one, or ends.
        loop {
            let answer = api.patch_status(&name, &params, &Patch::Apply(&body)).await;
            let Err(error) = answer else { break };
            let count = refused.len();
            if let kube::Error::Api(status) = &error {
                refused.extend(status.message.lines().filter_map(undeclared_field));
            }
            if refused.len() == count {
                return Err(error);
            }
            body = without_fields(body, &refused);
        }
        for field in refused.difference(&known) {
            tracing::warn!(
                kind,
                field,
                "the installed CRD lacks a field, which is omitted: run `mqtt-operator crds | \
                 kubectl apply --server-side --force-conflicts -f -`"
            );
        }
        let mut undeclared = self.undeclared.lock();
        let fields = undeclared.entry(kind).or_default();
        // A field that was accepted is declared now.
        fields.retain(|field| !remove(&mut body, field));
        fields.extend(refused);
        Ok(true)
    }
}

/// The field in a line such as `.status.brokers[name="a"].zone: field not declared in schema`.
fn undeclared_field(line: &str) -> Option<String> {
    let (before, _) = line.split_once(": field not declared in schema")?;
    let (_, path) = before.rsplit_once(" .status.")?;
    let path: String = path.split(['[', ']']).step_by(2).collect();
    Some(format!("status.{path}"))
}

fn without_fields(mut object: Value, fields: &Fields) -> Value {
    for field in fields {
        remove(&mut object, field);
    }
    object
}

/// Removes a field, from every item of a list on its path. Returns whether it was there.
fn remove(value: &mut Value, path: &str) -> bool {
    match (value, path.split_once('.')) {
        (Value::Array(items), _) => {
            items.iter_mut().fold(false, |found, item| found | remove(item, path))
        }
        (Value::Object(map), Some((key, rest))) => {
            map.get_mut(key).is_some_and(|inner| remove(inner, rest))
        }
        (Value::Object(map), None) => map.remove(path).is_some(),
        _ => false,
    }
}
