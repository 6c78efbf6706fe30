//! Validates Sparkplug metrics, including their data sets, templates and properties.
//!
//! Spec: Sparkplug 3.0 section 6.4.

use broker_sql::Meter;
use broker_sql::sparkplug::{Fields, Item, Verb};

use crate::format::ValidationError;

/// The number of a metric's last field, which holds a value of a private type.
const EXTENSION_VALUE: u64 = 19;
/// Approximate length limit of a field path in an error. The innermost levels are kept.
const FIELD_BYTES_MAX: usize = 120;

type Checked<T = ()> = Result<T, ValidationError>;

/// The context for validating one payload.
#[derive(Clone, Copy)]
pub(super) struct Walk<'a> {
    /// `None` if the payload has no topic.
    pub(super) verb: Option<Verb>,
    /// Whether the topic belongs to an edge node rather than a device.
    pub(super) is_node: bool,
    pub(super) meter: &'a Meter,
}

/// A metric's name and alias.
#[derive(Default)]
pub(super) struct Label<'a> {
    /// It may be empty.
    pub(super) name: &'a [u8],
    pub(super) alias: Option<u64>,
}

/// The fields that may hold a value of a data type. An unknown type has none.
fn value_fields(datatype: u64) -> &'static [&'static str] {
    match datatype {
        1..=3 | 5 | 6 => &["int_value"],
        // The specification puts UInt32 in `int_value`; older encoders use `long_value`.
        7 => &["int_value", "long_value"],
        4 | 8 | 13 => &["long_value"],
        9 => &["float_value"],
        10 => &["double_value"],
        11 => &["boolean_value"],
        12 | 14 | 15 => &["string_value"],
        16 => &["dataset_value"],
        17 | 18 | 22..=34 => &["bytes_value"],
        19 => &["template_value"],
        20 => &["propertyset_value"],
        21 => &["propertysets_value"],
        _ => &[],
    }
}

/// Prepends a nested message's name to an error's path.
pub(super) fn at_path<T>(name: &str, index: Option<usize>, checked: Checked<T>) -> Checked<T> {
    checked.map_err(|ValidationError { field, problem }| {
        let outer = index.map_or_else(|| name.to_owned(), |index| format!("{name}[{index}]"));
        let field = field.map(|field| match field.len() {
            0 => outer.clone(),
            _ if field.starts_with('…') => field.to_owned(),
            FIELD_BYTES_MAX.. => format!("…{field}"),
            _ => format!("{outer}.{field}"),
        });
        ValidationError { field, problem }
    })
}

fn require(is_true: bool, field: &str, fault: &str) -> Checked {
    if is_true { Ok(()) } else { Err(ValidationError::new(field, fault)) }
}

impl Walk<'_> {
    /// The next field; `None` after the last one.
    pub(super) fn next<'a>(
        self,
        fields: &mut Fields<'a>,
    ) -> Checked<Option<(&'static str, Item<'a>)>> {
        if fields.is_empty() {
            return Ok(None);
        }
        self.meter.charge_steps(Fields::STEPS)?;
        match fields.read() {
            None | Some((_, Item::Unknown(0))) => Err(ValidationError::new(
                "",
                "is not Sparkplug B: it is damaged, or nested too deeply",
            )),
            Some(field @ (name, Item::Text(text))) => {
                self.meter.charge_steps(text.len() / 8)?;
                require(str::from_utf8(text).is_ok(), name, "is not UTF-8").map(|()| Some(field))
            }
            field => Ok(field),
        }
    }

    /// Checks that the field `type_field` is known and agrees with the field that has the value.
    fn check_type(self, type_field: &str, datatype: Option<u64>, value: Option<&str>) -> Checked {
        let Some(datatype) = datatype else {
            return require(self.verb != Some(Verb::Birth), type_field, "is missing");
        };
        match (value_fields(datatype), value) {
            ([], _) => Err(ValidationError::new(type_field, "is not a Sparkplug B data type")),
            (holders, Some(value)) if !holders.contains(&value) => {
                let fault = format!("is set, but its {type_field} requires {}", holders[0]);
                Err(ValidationError::new(value, fault))
            }
            _ => Ok(()),
        }
    }

    /// A member of a template's definition needs no value.
    pub(super) fn check_metric(
        self,
        mut fields: Fields<'_>,
        is_defining: bool,
    ) -> Checked<Label<'_>> {
        let (mut label, mut datatype, mut value, mut is_excused) =
            (Label::default(), None, None, is_defining);
        while let Some((name, item)) = self.next(&mut fields)? {
            match (name, item) {
                ("name", Item::Text(text)) => label.name = text,
                ("alias", Item::Number(number)) => label.alias = Some(number),
                ("datatype", Item::Number(number)) => datatype = Some(number),
                ("is_null", Item::Flag(true)) | (_, Item::Unknown(EXTENSION_VALUE)) => {
                    is_excused = true;
                }
                (_, Item::Unknown(number)) => {
                    return Err(ValidationError::new(
                        "",
                        format!("has the unknown field {number}"),
                    ));
                }
                ("template_value", Item::Message(nested)) => {
                    at_path(name, None, self.check_template(nested, is_defining))?
                }
                (_, Item::Message(nested)) => at_path(name, None, self.check_nested(name, nested))?,
                _ => {}
            }
            if name.ends_with("_value") {
                value = Some(name);
            }
        }
        if label.name.is_empty() {
            require(self.verb != Some(Verb::Birth), "name", "is missing")?;
            require(label.alias.is_some(), "", "has neither a name nor an alias")?;
        }
        self.check_type("datatype", datatype, value)?;
        require(value.is_some() || is_excused, "", "has no value, and is_null is not set")?;
        Ok(label)
    }

    /// Validates the nested message in the field `name`.
    fn check_nested(self, name: &str, mut fields: Fields) -> Checked {
        match name {
            "properties" | "propertyset_value" | "propertyset" => self.check_properties(fields),
            "dataset_value" => self.check_data_set(fields),

            _ => {
                while let Some((name, item)) = self.next(&mut fields)? {
                    if let Item::Message(nested) = item {
                        at_path(name, None, self.check_nested(name, nested))?;
                    }
                }
                Ok(())
            }
        }
    }

    fn check_properties(self, mut fields: Fields) -> Checked {
        let (mut keys, mut values) = (0, 0);
        while let Some(field) = self.next(&mut fields)? {
            match field {
                ("keys", _) => keys += 1,
                ("values", Item::Message(value)) => {
                    at_path("values", Some(values), self.check_value(value, false))?;
                    values += 1;
                }
                _ => {}
            }
        }
        require(keys == values, "", "must have as many values as keys")
    }

    /// Validates a property value, or a template parameter, which requires a name.
    fn check_value(self, mut fields: Fields, mut lacks_name: bool) -> Checked {
        let (mut datatype, mut value) = (None, None);
        while let Some((name, item)) = self.next(&mut fields)? {
            match (name, item) {
                ("name", _) => lacks_name = false,
                ("type", Item::Number(number)) => datatype = Some(number),
                (_, Item::Message(nested)) => at_path(name, None, self.check_nested(name, nested))?,
                _ => {}
            }
            if name.ends_with("_value") {
                value = Some(name);
            }
        }
        require(!lacks_name, "name", "is missing")?;
        self.check_type("type", datatype, value)
    }

    fn check_data_set(self, fields: Fields) -> Checked {
        let (mut head, mut declared, mut columns, mut types) = (fields, None, 0, 0);
        while let Some(field) = self.next(&mut head)? {
            match field {
                ("num_of_columns", Item::Number(number)) => declared = Some(number),
                ("columns", _) => columns += 1,
                ("types", Item::Number(datatype)) => {
                    at_path("types", Some(types), self.check_type("", Some(datatype), None))?;
                    types += 1;
                }
                _ => {}
            }
        }
        require(
            declared == Some(columns as u64),
            "num_of_columns",
            "is not the number of columns",
        )?;
        require(types == columns, "", "must have as many types as columns")?;
        // The rows may come before the columns.
        let (mut body, mut rows) = (fields, 0);
        while let Some(field) = self.next(&mut body)? {
            if let ("rows", Item::Message(row)) = field {
                at_path("rows", Some(rows), self.check_row(row, columns))?;
                rows += 1;
            }
        }
        Ok(())
    }

    fn check_row(self, mut fields: Fields, columns: usize) -> Checked {
        let mut count = 0;
        while let Some(field) = self.next(&mut fields)? {
            if let (name, Item::Message(element)) = field {
                at_path(name, Some(count), self.check_nested(name, element))?;
                count += 1;
            }
        }
        require(count == columns, "", "must have one element for each column")
    }

    fn check_template(self, fields: Fields, is_defining: bool) -> Checked {
        let (mut head, mut is_definition, mut has_reference) = (fields, None, false);
        while let Some(field) = self.next(&mut head)? {
            match field {
                ("is_definition", Item::Flag(flag)) => is_definition = Some(flag),
                ("template_ref", Item::Text(text)) => has_reference = !text.is_empty(),
                _ => {}
            }
        }
        let is_definition = is_definition == Some(true);
        if is_definition {
            let may_define = self.is_node && self.verb.is_none_or(|verb| verb == Verb::Birth);
            require(may_define, "", "is a definition, which only an NBIRTH may have")?;
        } else {
            require(has_reference || self.verb != Some(Verb::Birth), "template_ref", "is missing")?;
        }
        let (mut body, mut metrics, mut parameters) = (fields, 0, 0);
        while let Some(field) = self.next(&mut body)? {
            match field {
                ("metrics", Item::Message(metric)) => {
                    at_path(
                        "metrics",
                        Some(metrics),
                        self.check_metric(metric, is_definition || is_defining),
                    )?;
                    metrics += 1;
                }
                ("parameters", Item::Message(parameter)) => {
                    at_path("parameters", Some(parameters), self.check_value(parameter, true))?;
                    parameters += 1;
                }
                _ => {}
            }
        }
        Ok(())
    }
}
