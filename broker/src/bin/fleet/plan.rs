//! The simulated fleet's parameters and the packets built from them. Pure.

use anyhow::{Context as _, bail, ensure};

/// Keeps every packet below 16,384 bytes, and a Client Identifier short.
const PREFIX_BYTES_MAX: usize = 64;
const LOGIN_BYTES_MAX: usize = 255;

/// A durable session outlives its connection by a week.
const SESSION_EXPIRY_SECONDS: u32 = 7 * 24 * 3_600;

/// `prefix=a,count=500000,durable=true,will=true,filters=2`. Only `count` is required.
#[derive(Debug)]
pub(crate) struct Plan {
    /// The devices are `PREFIX-0`, `PREFIX-1` and so on. Default: `device`.
    pub(crate) prefix: String,
    pub(crate) count: u32,
    /// Whether sessions outlive their connections. Default: no.
    durable: bool,
    /// Whether each device has the will `fleet/ID/status`. Default: no.
    will: bool,
    /// How many of `fleet/ID/commands/+` and `fleet/all/#` to subscribe to, at QoS 1. Default: 1.
    filters: usize,
    /// Whether all devices have the same second filter. If not, it is `fleet/ID/settings/+`. Default: yes.
    common: bool,
    /// Whether a device stays connected once it is subscribed. Default: yes.
    pub(crate) stay: bool,
    /// `USER:PASSWORD`. Default: the devices are anonymous.
    login: Option<(String, String)>,
}

impl Plan {
    pub(crate) fn parse(text: &str) -> anyhow::Result<Self> {
        let mut plan = Self {
            prefix: "device".into(),
            count: 0,
            durable: false,
            will: false,
            filters: 1,
            common: true,
            stay: true,
            login: None,
        };
        let mut count = None;
        for pair in text.split(',') {
            let wrong = || format!("{pair:?} has an invalid value");
            match pair.split_once('=') {
                Some(("prefix", value)) => plan.prefix = value.into(),
                Some(("count", value)) => count = Some(value.parse().with_context(wrong)?),
                Some(("durable", value)) => plan.durable = value.parse().with_context(wrong)?,
                Some(("will", value)) => plan.will = value.parse().with_context(wrong)?,
                Some(("filters", value)) => plan.filters = value.parse().with_context(wrong)?,
                Some(("common", value)) => plan.common = value.parse().with_context(wrong)?,
                Some(("stay", value)) => plan.stay = value.parse().with_context(wrong)?,
                Some(("login", value)) => {
                    ensure!(
                        value.len() <= LOGIN_BYTES_MAX,
                        "login exceeds {LOGIN_BYTES_MAX} bytes"
                    );
                    let (user, password) =
                        value.split_once(':').context("login must be USER:PASSWORD")?;
                    plan.login = Some((user.into(), password.into()));
                }
                _ => bail!(
                    "{pair:?} is none of prefix=, count=, durable=, will=, filters=, common=, stay= and login="
                ),
            }
        }
        plan.count = count.context("count= is missing")?;
        ensure!(plan.filters <= 2, "filters must be 0, 1 or 2");
        ensure!(plan.prefix.len() <= PREFIX_BYTES_MAX, "prefix exceeds {PREFIX_BYTES_MAX} bytes");
        Ok(plan)
    }

    /// A device's CONNECT of MQTT 5.0, with Keep Alive 0.
    pub(crate) fn connect_packet(&self, number: u32) -> Vec<u8> {
        const CLEAN_START: u8 = 0x02;
        const WILL_OF_QOS_1: u8 = 0x0C;
        const USER_AND_PASSWORD: u8 = 0xC0;
        const SESSION_EXPIRY: u8 = 0x11;
        let id = format!("{}-{number}", self.prefix);
        let clean_start = if self.durable { 0 } else { CLEAN_START };
        let will = if self.will { WILL_OF_QOS_1 } else { 0 };
        let login = if self.login.is_some() { USER_AND_PASSWORD } else { 0 };
        let expiry = if self.durable { SESSION_EXPIRY_SECONDS } else { 0 };
        let mut body = string("MQTT");
        body.extend([5, clean_start | will | login, 0, 0, 5, SESSION_EXPIRY]);
        body.extend(expiry.to_be_bytes());
        body.extend(string(&id));
        if self.will {
            body.push(0);
            body.extend(string(&format!("fleet/{id}/status")));
            body.extend(string("offline"));
        }
        if let Some((user, password)) = &self.login {
            body.extend([string(user), string(password)].concat());
        }
        packet(0x10, &body)
    }

    /// A device's SUBSCRIBE, if it has filters.
    pub(crate) fn subscribe_packet(&self, number: u32) -> Option<Vec<u8>> {
        let own = format!("fleet/{}-{number}/commands/+", self.prefix);
        let second = match self.common {
            true => "fleet/all/#".to_owned(),
            false => format!("fleet/{}-{number}/settings/+", self.prefix),
        };
        // Packet Identifier 1, and no properties.
        let mut body = vec![0, 1, 0];
        for filter in [&own, &second].into_iter().take(self.filters) {
            body.extend(string(filter));
            body.push(1);
        }
        (self.filters > 0).then(|| packet(0x82, &body))
    }
}

fn string(text: &str) -> Vec<u8> {
    [&(text.len() as u16).to_be_bytes(), text.as_bytes()].concat()
}

fn packet(first: u8, body: &[u8]) -> Vec<u8> {
    match body.len() {
        length @ ..0x80 => [&[first, length as u8], body].concat(),
        length => [&[first, length as u8 | 0x80, (length >> 7) as u8], body].concat(),
    }
}
