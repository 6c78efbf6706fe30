//! Determines an object's last editor, for the audit trail. Pure.

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ManagedFieldsEntry, ObjectMeta};

/// The annotation with an object's manifest file in local mode.
pub const SOURCE_ANNOTATION: &str = "mqtt.dunlin.io/manifest";

/// The last editor of an object's spec or labels.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Editor {
    /// The time of the edit, in whole seconds; `None` in local mode.
    pub(super) time: Option<Timestamp>,
    /// The field manager, or the manifest file in local mode; empty if unknown.
    pub(super) name: Box<str>,
}

impl Editor {
    /// Reduces `managedFields` to the name and time of the last edit of spec or labels.
    pub fn condense(metadata: &mut ObjectMeta) {
        let is_edit = |entry: &ManagedFieldsEntry| {
            let Some(fields) = entry.fields_v1.as_ref().map(|fields| &fields.0) else {
                return false;
            };
            fields["f:spec"].is_object() || fields["f:metadata"]["f:labels"].is_object()
        };
        let edits = metadata.managed_fields.take().into_iter().flatten().filter(is_edit);
        let last = edits.max_by_key(|entry| entry.time.clone());
        metadata.managed_fields = last.map(|ManagedFieldsEntry { manager, time, .. }| {
            vec![ManagedFieldsEntry { manager, time, ..ManagedFieldsEntry::default() }]
        });
    }

    /// Reads the editor from [condensed](Self::condense) or local mode metadata.
    pub(crate) fn of(metadata: &ObjectMeta) -> Self {
        let entry = metadata.managed_fields.iter().flatten().next();
        let file = || metadata.annotations.as_ref()?.get(SOURCE_ANNOTATION);
        let name = entry.and_then(|entry| entry.manager.as_ref()).or_else(file);
        Self {
            time: entry.and_then(|entry| Some(entry.time.as_ref()?.0)),
            name: name.map_or("", String::as_str).into(),
        }
    }
}
