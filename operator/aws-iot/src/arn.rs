//! Parses a statement's resource: `*`, or `arn:aws:iot:REGION:ACCOUNT:KIND/NAME`.

/// The names that a resource matches for one resource type, such as `topic`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Names<'a> {
    /// The names that match this text.
    Matching(&'a str),
    /// No names: the resource has another type or service.
    Nothing,
    /// Unknown: the resource type contains a wildcard or a variable.
    Unclear,
}

/// A resource of a statement.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arn<'a> {
    service: &'a str,
    /// The region and account, unless they contain a wildcard.
    pub(crate) account: Option<(&'a str, &'a str)>,
    resource: &'a str,
}

impl<'a> Arn<'a> {
    /// Returns `None` if the text is not an ARN.
    pub(crate) fn parse(text: &'a str) -> Option<Self> {
        let mut parts: Vec<&str> = text.splitn(6, ':').collect();
        // A trailing `*` also matches the missing parts.
        if parts.last() == Some(&"*") {
            parts.resize(6, "*");
        }
        let ["arn" | "*", partition, service, region, account, resource] = parts[..] else {
            return None;
        };
        // A template of CloudFormation or Terraform, whose placeholders may hold colons.
        if [partition, service, region, account].iter().any(|part| part.contains('$')) {
            return None;
        }
        let is_one = !region.contains(['*', '?']) && !account.contains(['*', '?']);
        Some(Self { service, account: is_one.then_some((region, account)), resource })
    }

    /// The names that the ARN matches for one resource type.
    pub(crate) fn matched_names(self, kind: &str) -> Names<'a> {
        if !matches_glob(self.service, "iot") {
            return Names::Nothing;
        }
        let prefix = format!("{kind}/");
        if let Some(name) = self.resource.strip_prefix(&prefix) {
            return Names::Matching(name);
        }
        match self.resource.find(['*', '?', '$']).map(|at| self.resource.split_at(at)) {
            Some((start, "*")) if prefix.starts_with(start) => Names::Matching("*"),
            Some((start, _)) if prefix.starts_with(start) => Names::Unclear,
            _ => Names::Nothing,
        }
    }
}

/// Whether `text` matches `glob`, where `*` is any text and `?` any character.
pub(crate) fn matches_glob(glob: &str, text: &str) -> bool {
    let text: Vec<char> = text.chars().collect();
    // Whether the glob so far matches the first 0, 1, 2 … characters.
    let mut matches: Vec<bool> = (0..=text.len()).map(|length| length == 0).collect();
    for wanted in glob.chars() {
        let mut next = vec![wanted == '*' && matches[0]];
        for (at, found) in text.iter().enumerate() {
            next.push(match wanted {
                '*' => next[at] || matches[at + 1],
                _ => matches[at] && (wanted == '?' || wanted == *found),
            });
        }
        matches = next;
    }
    matches[text.len()]
}
