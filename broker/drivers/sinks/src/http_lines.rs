//! Converts JSON bodies to the lines of a batched HTTP request. Pure.

use broker_config::LineFormat;
use broker_sql::{Map, Value};

/// Returns the request body and its content type. An error never quotes a value.
pub(crate) fn encode<'a>(
    format: LineFormat,
    bodies: impl Iterator<Item = &'a [u8]>,
) -> Result<(Vec<u8>, &'static str), &'static str> {
    let mut lines = String::new();
    for body in bodies {
        match (format, Value::from_json(body).or(Err("cannot batch a body that is not JSON"))?) {
            (LineFormat::Json, value) => lines += &value.to_json(),
            (LineFormat::Influx, Value::Map(point)) => lines += &influx_line(&point)?,
            (LineFormat::Influx, _) => return Err("an InfluxDB point must be a JSON object"),
        }
        lines.push('\n');
    }
    Ok((
        lines.into(),
        match format {
            LineFormat::Json => "application/x-ndjson",
            LineFormat::Influx => "text/plain; charset=utf-8",
        },
    ))
}

fn influx_line(point: &Map) -> Result<String, &'static str> {
    if !point
        .keys()
        .all(|key| ["measurement", "tags", "fields", "integers", "timestamp"].contains(&&**key))
    {
        return Err("an InfluxDB point has only measurement, tags, fields, integers and timestamp");
    }
    // The server would silently skip the line as a comment.
    let measurement =
        point.get("measurement").and_then(Value::as_str).filter(|it| !it.starts_with('#'));
    let mut line = escaped(
        measurement.ok_or("the measurement must be a string that does not start with #")?,
        ", ",
    )?;
    for (key, value) in members(point, "tags")?.filter(|(_, value)| value.as_str() != Some("")) {
        line += &format!(",{}={}", escape_key(key)?, escaped(&value.to_string(), ",= ")?);
    }
    let mut fields = Vec::new();
    for (key, value) in members(point, "fields")? {
        fields.push(match value {
            // A field keeps its first type, and JSON does not distinguish 21 from 21.0.
            Value::Int(_) | Value::Float(_) | Value::Big(_) | Value::Bool(_) => {
                format!("{}={value}", escape_key(key)?)
            }
            _ => format!(
                "{}=\"{}\"",
                escape_key(key)?,
                value.to_string().replace('\\', r"\\").replace('"', "\\\"")
            ),
        });
    }
    for (key, value) in members(point, "integers")? {
        let Value::Int(number) = value else {
            return Err("a member of integers is not an integer");
        };
        fields.push(format!("{}={number}i", escape_key(key)?));
    }
    match point.get("timestamp") {
        _ if fields.is_empty() => Err("an InfluxDB point needs at least one field"),
        Some(Value::Int(time)) => Ok(format!("{line} {} {time}", fields.join(","))),
        // The points of a batch would get the same time, and overwrite each other.
        _ => Err("an InfluxDB point needs an integer timestamp"),
    }
}

/// The non-null members of one of a point's objects.
fn members<'a>(
    point: &'a Map,
    name: &str,
) -> Result<impl Iterator<Item = (&'a str, &'a Value)>, &'static str> {
    let object = match point.get(name) {
        Some(Value::Map(object)) => Some(object.iter()),
        None | Some(Value::Null) => None,
        Some(_) => return Err("tags, fields and integers must be objects"),
    };
    Ok(object
        .into_iter()
        .flatten()
        .filter(|(_, value)| !value.is_null())
        .map(|(key, value)| (&**key, value)))
}

fn escape_key(key: &str) -> Result<String, &'static str> {
    if key == "time" { Err("InfluxDB reserves the key time") } else { escaped(key, ",= ") }
}

/// Outside a string field, line protocol cannot escape a line break or a backslash.
fn escaped(text: &str, delimiters: &str) -> Result<String, &'static str> {
    let is_escape = |rest: &str| rest.is_empty() || rest.starts_with([',', '=', ' ', '"']);
    if text.is_empty() || text.contains(char::is_control) || text.split('\\').skip(1).any(is_escape)
    {
        return Err(
            "a name or tag is empty, or has a control character or backslash that line protocol cannot represent",
        );
    }
    Ok(text
        .chars()
        .flat_map(|c| delimiters.contains(c).then_some('\\').into_iter().chain([c]))
        .collect())
}
