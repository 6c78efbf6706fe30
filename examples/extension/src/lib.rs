//! Turns a sensor's binary frame into JSON, and moves it from `…/raw` to `…/values`.

use dunlin_extension::{Publish, Result, Start, Verdict, broker, code, export, metrics};

export!(start, publish);

/// An invalid setting fails here, so the previous version stays active.
fn start(_: &Start) -> Result {
    unit().map(drop)
}

fn publish(message: &mut Publish) -> Result<Verdict> {
    let Reading { celsius, humidity, millivolts } = match Reading::of(message.payload()) {
        Ok(reading) => reading,
        // A bad frame is the device's fault. An `Err` would count against the extension.
        Err(why) => return Ok(Verdict::refuse_with(code::PAYLOAD_FORMAT_INVALID, why)),
    };
    let (unit, factor, offset) = unit()?;
    let degrees = celsius * factor + offset;
    message.set_payload(format!(
        r#"{{"{unit}":{degrees:.1},"humidity":{humidity},"millivolts":{millivolts}}}"#
    ));
    message.set_content_type("application/json");
    message.set_topic(format!("{}values", message.topic().trim_end_matches("raw")));
    if millivolts < 2_400 {
        metrics::count("low_battery", 1);
    }
    Ok(Verdict::Pass)
}

/// The unit's name, and its conversion factor and offset.
fn unit() -> Result<(&'static str, f64, f64)> {
    match broker::setting("unit").as_deref() {
        None | Some("celsius") => Ok(("celsius", 1.0, 0.0)),
        Some("fahrenheit") => Ok(("fahrenheit", 1.8, 32.0)),
        Some(other) => {
            Err(format!("the unit {other} is unknown: use celsius or fahrenheit").into())
        }
    }
}

struct Reading {
    celsius: f64,
    humidity: u8,
    millivolts: u16,
}

impl Reading {
    fn of(frame: &[u8]) -> Result<Self, &'static str> {
        let &[1, t0, t1, humidity, v0, v1, _checksum] = frame else {
            return Err("a frame has 7 bytes, and begins with 1");
        };
        if frame.iter().fold(0, |sum, byte| sum ^ byte) != 0 {
            return Err("the checksum is wrong");
        }
        let celsius = f64::from(i16::from_be_bytes([t0, t1])) / 10.0;
        Ok(Self { celsius, humidity, millivolts: u16::from_be_bytes([v0, v1]) })
    }
}

#[cfg(test)]
mod tests {
    use dunlin_extension::testing::Broker;

    use super::*;

    /// -40 degrees, 40 % and 2,000 mV.
    const COLD: [u8; 7] = [0x01, 0xfe, 0x70, 0x28, 0x07, 0xd0, 0x70];

    #[test]
    fn a_frame_becomes_json_and_a_low_battery_is_counted() -> Result {
        let broker = Broker::new();
        let mut message = Publish::new("plant/7/raw", COLD);
        assert_eq!(publish(&mut message)?, Verdict::Pass);
        assert_eq!(message.topic(), "plant/7/values");
        assert_eq!(message.text()?, r#"{"celsius":-40.0,"humidity":40,"millivolts":2000}"#);
        assert_eq!(broker.metric("low_battery"), Some(1));
        Ok(())
    }

    #[test]
    fn a_short_or_damaged_frame_is_refused() -> Result {
        for frame in [&COLD[..6], &[1; 7], &[0; 7], &[]] {
            let verdict = publish(&mut Publish::new("plant/7/raw", frame))?;
            assert!(matches!(verdict, Verdict::Refuse(_)), "{frame:?}");
        }
        Ok(())
    }

    #[test]
    fn an_unknown_unit_fails_the_start() {
        Broker::new().setting("unit", "kelvin");
        assert!(start(&Start::new()).is_err());
    }
}
