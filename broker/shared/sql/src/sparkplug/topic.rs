//! Parses Sparkplug B topics.
//!
//! Spec: Sparkplug 3.0 chapters 4 and 10.

/// A Sparkplug Aware broker retains each birth under this prefix plus the birth's topic.
pub const CERTIFICATES: &str = "$sparkplug/certificates/";

/// The message type, without the distinction between edge node and device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    /// `NBIRTH` or `DBIRTH`.
    Birth,
    /// `NDEATH` or `DDEATH`.
    Death,
    /// `NDATA` or `DDATA`.
    Data,
    /// `NCMD` or `DCMD`.
    Command,
}

/// A topic of the namespace `spBv1.0`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic<'a> {
    /// `spBv1.0/STATE/HOST`.
    State,
    /// `spBv1.0/GROUP/TYPE/NODE`, or `spBv1.0/GROUP/TYPE/NODE/DEVICE`.
    Edge {
        /// The Group ID.
        group: &'a str,
        /// The message type.
        verb: Verb,
        /// The Edge Node ID.
        node: &'a str,
        /// The Device ID.
        device: Option<&'a str>,
    },
}

impl<'a> Topic<'a> {
    /// Parses a topic name.
    ///
    /// # Errors
    /// The problem, worded to follow "the topic".
    pub fn parse(topic: &'a str) -> Result<Self, &'static str> {
        let rest = topic.strip_prefix("spBv1.0/").ok_or("doesn't start with spBv1.0/")?;
        let mut levels = rest.split('/');
        let levels: [Option<&str>; 5] = std::array::from_fn(|_| levels.next());
        let (group, kind, node, device) = match levels {
            _ if levels.contains(&Some("")) => return Err("has an empty level"),
            [Some("STATE"), Some(_), None, ..] => return Ok(Self::State),
            [Some(group), Some(kind), Some(node), device, None] => (group, kind, node, device),
            _ => return Err("is not spBv1.0/GROUP/TYPE/NODE[/DEVICE] or spBv1.0/STATE/HOST"),
        };
        let verb = match kind {
            "NBIRTH" | "DBIRTH" => Verb::Birth,
            "NDEATH" | "DDEATH" => Verb::Death,
            "NDATA" | "DDATA" => Verb::Data,
            "NCMD" | "DCMD" => Verb::Command,
            _ => return Err("has no Sparkplug B message type as its third level"),
        };
        match (kind.starts_with('D'), device) {
            (true, None) => Err("has no device ID, which its message type requires"),
            (false, Some(_)) => Err("has a device ID, but its message type is for an edge node"),
            _ => Ok(Self::Edge { group, verb, node, device }),
        }
    }

    /// The topic that retains this edge node's or device's birth; `None` for a host.
    pub fn certificate_topic(self) -> Option<String> {
        let Self::Edge { group, node, device, .. } = self else { return None };
        Some(match device {
            None => format!("{CERTIFICATES}spBv1.0/{group}/NBIRTH/{node}"),
            Some(device) => format!("{CERTIFICATES}spBv1.0/{group}/DBIRTH/{node}/{device}"),
        })
    }
}
