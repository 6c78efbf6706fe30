//! Finds the permissions that differ between two rule sets. Pure.
//!
//! Topics that match the same filters get the same decisions. So a search walks the filters level by
//! level, builds one topic for each combination that can match, and asks both rule sets about it.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use super::decision::AclDecision;
use super::trie::is_substitutable;
use super::{Action, Authorizer};
use crate::digest::Digest;
use crate::record::{ANY_FLAGS, Acl, Conditions, Flags, Share, each_flag};

/// Maximum topics that one [`PermissionDiff`] tries: a few seconds of work.
const PROBES_MAX: usize = 2_000_000;
/// The further topics for each client with a login ACL, whose search no other client shares.
const LOGIN_PROBES: usize = 256;
/// Deeper topics are not tried.
const LEVELS_MAX: usize = 256;

/// A permission that is gained or lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Change {
    pub(crate) is_gain: bool,
    pub(crate) action: Action,
    /// The topics on which the old and the new deciding rule overlap.
    pub(crate) filter: String,
    pub(crate) conditions: Conditions,
}

/// Compares clients' permissions. Clients with the same rules share one search, unless a rule
/// mentions their names or they have a login ACL.
#[derive(Debug, Default)]
pub(crate) struct PermissionDiff {
    by_rules: HashMap<[Digest; 2], Compared>,
    probes: usize,
}

/// The names that matter, and whether the username is the client ID.
type Names = ([Option<Arc<str>>; 2], bool);

#[derive(Debug)]
struct Compared {
    /// The topic levels of all rules; empty if no rule has a placeholder.
    levels: HashSet<String>,
    by_names: HashMap<Names, Vec<Change>>,
}

impl PermissionDiff {
    /// Whether the search gave up, so that changes may be missing.
    pub(crate) const fn is_incomplete(&self) -> bool {
        self.probes >= PROBES_MAX
    }

    /// The changes for one client.
    pub(crate) fn changes(&mut self, before: &Authorizer, after: &Authorizer) -> Cow<'_, [Change]> {
        let (rules, identity) = ([&*before.rules, &*after.rules], &after.identity);
        if rules[0].key() == rules[1].key() || self.is_incomplete() {
            return Cow::default();
        }
        let search_all = |probes: &mut usize| {
            Vec::from_iter(
                Action::ALL.into_iter().flat_map(|it| search([before, after], it, probes)),
            )
        };
        if after.acl.is_some() {
            let start = self.probes;
            let changes = search_all(&mut self.probes);
            if !self.is_incomplete() {
                self.probes = start.max(self.probes.saturating_sub(LOGIN_PROBES));
            }
            return changes.into();
        }
        let compared = self.by_rules.entry(rules.map(|it| *it.key())).or_insert_with(|| {
            let actions = Action::ALL
                .into_iter()
                .filter(|action| rules.iter().any(|it| it.depends_on_identity(*action)));
            let acls =
                actions.flat_map(|action| rules.into_iter().flat_map(move |it| it.acls(action)));
            let levels = acls.flat_map(|acl| acl.topic.split('/')).map(str::to_owned).collect();
            Compared { levels, by_names: HashMap::new() }
        });
        let names =
            [identity.username.clone().unwrap_or_default(), Arc::clone(&identity.client_id)];
        let is_special = |name: &Arc<str>| {
            !is_substitutable(name)
                || name.contains(['/', '$'])
                || compared.levels.contains(&**name)
        };
        let key = match compared.levels.is_empty() {
            true => Names::default(),
            false => {
                (names.clone().map(|name| Some(name).filter(is_special)), names[0] == names[1])
            }
        };
        Cow::Borrowed(compared.by_names.entry(key).or_insert_with(|| search_all(&mut self.probes)))
    }
}

/// A rule's filter with the placeholders substituted.
struct Filter {
    levels: Vec<String>,
    is_literal: bool,
    /// Whether a decision can have changed on its topics.
    is_changed: bool,
}

struct Search<'a> {
    clients: [&'a Authorizer; 2],
    action: Action,
    /// The share names to try, each with the condition that it stands for.
    shares: Vec<(String, Share)>,
    probes: &'a mut usize,
    /// The flags that change, by direction, filter and kind of subscription.
    found: BTreeMap<(bool, String, Share), Flags>,
}

fn search(clients: [&Authorizer; 2], action: Action, probes: &mut usize) -> Vec<Change> {
    let (rules, identity) = (clients.map(|it| &*it.rules), &clients[1].identity);
    let [old, new] = rules.map(|it| Vec::from_iter(it.acls(action)));
    let is_same = |(a, b): &(&&Acl, &&Acl)| {
        (a.acl_type, &a.topic, a.allow, &a.conditions)
            == (b.acl_type, &b.topic, b.allow, &b.conditions)
    };
    // Only the rules between the common start and the common end can change a decision.
    let start = old.iter().zip(&new).take_while(is_same).count();
    let end = old[start..].iter().rev().zip(new[start..].iter().rev()).take_while(is_same).count();
    let filter = |topic: &str, is_literal, is_changed| {
        let username = identity.username.as_deref().unwrap_or("%u");
        let parts = topic.split("%u").map(|part| part.replace("%c", &identity.client_id));
        let topic = Vec::from_iter(parts).join(username);
        Filter { levels: topic.split('/').map(str::to_owned).collect(), is_literal, is_changed }
    };
    let mut filters = Vec::new();
    for acls in [&old, &new] {
        let changed = start..acls.len() - end;
        let all = acls.iter().enumerate();
        filters.extend(
            all.map(|(at, it)| filter(&it.topic, it.acl_type.is_literal(), changed.contains(&at))),
        );
    }
    for acl in clients[1].acl.iter().flat_map(|it| it.acls(action)) {
        let levels = acl.topic.split('/').map(str::to_owned).collect();
        filters.push(Filter { levels, is_literal: acl.acl_type.is_literal(), is_changed: false });
    }
    // No rule matches this topic, so it shows the default access.
    let by_default = rules.map(|it| is_allowed(it.decide(action, "$\0", ANY_FLAGS, identity)));
    filters.push(filter("#", false, by_default[0] != by_default[1]));
    let conditions = old.iter().chain(&new).filter_map(|acl| acl.conditions.as_ref());
    let mut shares = BTreeMap::new();
    for share in conditions.map(|it| &it.share).filter(|it| **it != Share::Any) {
        let team = rules.iter().find_map(|it| it.share_prefix()).unwrap_or_default();
        shares.insert(format!("{team}\0"), Share::Shared);
        if let Share::Named(name) = share {
            shares.insert(name.clone(), share.clone());
        }
    }
    let (shares, found) = (Vec::from_iter(shares), BTreeMap::new());
    let mut search = Search { clients, action, shares, probes, found };
    search.walk(&mut Vec::new(), &Vec::from_iter(&filters));
    let change = |((is_gain, filter, share), flags)| Change {
        is_gain,
        action,
        filter,
        conditions: Conditions { flags, share },
    };
    search.found.into_iter().map(change).collect()
}

impl Search<'_> {
    /// Tries `path` and the topics below it. `live` has the filters that match them so far.
    fn walk<'f>(&mut self, path: &mut Vec<&'f str>, live: &[&'f Filter]) {
        if *self.probes >= PROBES_MAX || !live.iter().any(|it| it.is_changed) {
            return;
        }
        let (depth, topic) = (path.len(), path.join("/"));
        *self.probes += if depth > LEVELS_MAX { PROBES_MAX } else { live.len().div_ceil(16) };
        if !topic.is_empty() {
            self.probe(&topic);
        }
        if !matches!(self.action, Action::Publish | Action::Receive) {
            self.probe(&if depth == 0 { "#".to_owned() } else { format!("{topic}/#") });
        }
        if live.iter().all(|it| it.levels.len() < depth) {
            return;
        }
        // NUL stands for any level that no filter names.
        let (mut named, mut wild) = (BTreeMap::from([("\0", Vec::new())]), Vec::new());
        for filter in live {
            let last = filter.levels.last().filter(|it| *it == "#");
            match filter.levels.get(depth).or(last).map(String::as_str) {
                Some("#") => wild.push(*filter),
                Some("+") if !filter.is_literal => wild.push(*filter),
                Some(level) => named.entry(level).or_default().push(*filter),
                None => {}
            }
        }
        let is_wild_changed = wild.iter().any(|it| it.is_changed);
        for (level, own) in named {
            if is_wild_changed || own.iter().any(|it| it.is_changed) {
                path.push(level);
                self.walk(path, &[&own[..], &wild].concat());
                path.pop();
            }
        }
    }

    /// Records the changes on a topic. One that also holds with every share name has no condition.
    fn probe(&mut self, topic: &str) {
        let plain = self.changes_on(topic);
        let shared = self.shares.iter().map(|(name, share)| {
            (share.clone(), self.changes_on(&format!("$share/{name}/{topic}")))
        });
        let mut all = Vec::from_iter(shared);
        *self.probes += all.len();
        match all.iter().all(|it| it.1 == plain) {
            true => all = vec![(Share::Any, plain)],
            false => all.push((Share::Unshared, plain)),
        }
        for (share, changes) in all {
            for (is_gain, filter, flags) in changes {
                *self.found.entry((is_gain, filter, share.clone())).or_default() |= flags;
            }
        }
    }

    fn changes_on(&self, topic: &str) -> Vec<(bool, String, Flags)> {
        let change = |flags| {
            let [old, new] =
                self.clients.map(|it| (&it.rules, it.decide_once(self.action, topic, flags)));
            let is_gain = is_allowed(new.1);
            let [one, other] = [old, new].map(|(rules, verdict)| match verdict {
                AclDecision::Rule { rank, .. } => rules.acl(rank).map_or("#", |it| &it.1.topic),
                _ => "#",
            });
            (is_allowed(old.1) != is_gain).then(|| (is_gain, intersection(one, other), flags))
        };
        let has_flags = matches!(self.action, Action::Publish | Action::Subscribe);
        match has_flags && self.clients.iter().any(|it| it.depends_on_flags()) {
            true => each_flag(ANY_FLAGS).filter_map(change).collect(),
            false => Vec::from_iter(change(ANY_FLAGS)),
        }
    }
}

/// The decision without an identity provider's answer.
const fn is_allowed(verdict: AclDecision) -> bool {
    match verdict {
        AclDecision::Asked { by_rules, .. } => by_rules,
        _ => verdict.is_allowed(),
    }
}

/// The filter for the topics that both filters match, given that there are some.
fn intersection(one: &str, other: &str) -> String {
    let (mut one, mut other, mut levels) = (one.split('/'), other.split('/'), Vec::new());
    loop {
        match (one.next(), other.next()) {
            (Some("#"), level) => break levels.extend(level.into_iter().chain(other)),
            (level, Some("#")) => break levels.extend(level.into_iter().chain(one)),
            (Some("+"), Some(level)) | (Some(level), Some(_)) => levels.push(level),
            (None, _) | (_, None) => break,
        }
    }
    levels.join("/")
}
