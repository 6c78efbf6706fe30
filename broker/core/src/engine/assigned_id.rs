//! Generates client IDs for clients that send none. Spec: MQTT 5.0 section 3.1.3.1.

use std::hash::{DefaultHasher, Hash, Hasher};

use super::Profile;
use super::split_borrows::ClientIds;
use crate::connection::ConnectionSlot;
use crate::types::ClientId;

impl ClientIds<'_> {
    /// Generates a unique, unpredictable client ID.
    pub(super) fn assign_client_id(
        &mut self,
        slot: ConnectionSlot,
        username: Option<&str>,
    ) -> ClientId {
        let prefix = self.listeners().options_of(slot).assigned_client_id_prefix.clone();
        let of_certificate = self.connections.at(slot).and_then(|it| it.certificate_name.clone());
        let mut names = of_certificate.as_deref().into_iter().chain(username);
        let required =
            names.find_map(|name| self.policy.client_id_prefix(name)).unwrap_or_default();
        loop {
            *self.assigned_ids += 1;
            let id = match (self.config.mqtt.profile, prefix.as_deref()) {
                (Profile::Dunlin, prefix) => {
                    let prefix = prefix.unwrap_or("dunlin-");
                    let mut id =
                        format!("{prefix}{:016x}{:x}", self.random_id_part(0), self.assigned_ids);
                    // A client may reconnect with this ID. The random part alone keeps it unique.
                    let max = usize::from(self.config.mqtt.client_id_bytes_max);
                    id.truncate(max.saturating_sub(required.len()).max(prefix.len() + 16));
                    id
                }
                // Use Mosquitto's format, which users recognise and some naming rules rely on.
                (Profile::Mosquitto, prefix) => {
                    let uuid = uuid(self.random_id_part(0), self.random_id_part(1));
                    format!("{}{uuid}", prefix.unwrap_or("auto-"))
                }
            };
            let id = if id.starts_with(&required) { id } else { format!("{required}{id}") };
            if self.sessions.slot_of(&id).is_none() {
                return ClientId::new(&id);
            }
        }
    }

    fn random_id_part(&self, part: u8) -> u64 {
        let mut hasher = DefaultHasher::new();
        (self.config.seed, *self.assigned_ids).hash(&mut hasher);
        if part > 0 {
            part.hash(&mut hasher);
        }
        hasher.finish()
    }
}

/// Formats a random UUID in upper case. Spec: RFC 9562 section 5.4.
fn uuid(high: u64, low: u64) -> String {
    let high = high & !0xF000 | 0x4000;
    let low = low & !(0b11 << 62) | 0b10 << 62;
    format!(
        "{:08X}-{:04X}-{:04X}-{:04X}-{:012X}",
        high >> 32,
        high >> 16 & 0xFFFF,
        high & 0xFFFF,
        low >> 48,
        low & 0xFFFF_FFFF_FFFF
    )
}
