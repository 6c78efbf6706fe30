//! Detects ACL rules that are shadowed by an earlier rule with the opposite effect. Pure.

use std::collections::HashMap;
use std::fmt;

use operator_api::acl::{RuleAction, TopicMatch};

use super::CONFLICTS_MAX;
use super::filter_index::CoverIndex;
use super::rule::ValidRule;
use super::subjects::Subjects;

/// The maximum number of rules per topic that are checked for shadowing another rule.
const CANDIDATES_MAX: usize = 32;

/// A shadowed topic of a rule, and the rule that shadows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Conflict {
    /// The rule's index in `spec.rules`.
    pub rule: usize,
    /// The shadowed action.
    pub action: RuleAction,
    /// Its topic.
    pub topic: String,
    /// Whether it allows.
    pub allows: bool,
    /// The rule that takes precedence.
    pub winner: RuleRef,
}

/// A rule of an MqttAcl.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RuleRef {
    /// The MqttAcl's name; `None`: the same one.
    pub acl: Option<String>,
    /// The rule's index in `spec.rules`.
    pub rule: usize,
    /// Its topic.
    pub topic: String,
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rule, action, topic, allows, winner } = self;
        let (effect, opposite) = if *allows { ("Allow", "Deny") } else { ("Deny", "Allow") };
        write!(f, "spec.rules[{rule}] never applies to {action:?} {topic}: {opposite}")?;
        write!(f, " {} in spec.rules[{}]", winner.topic, winner.rule)?;
        if let Some(acl) = &winner.acl {
            write!(f, " of MqttAcl {acl:?}")?;
        }
        write!(f, " always comes before this {effect}; change a priority or remove one")
    }
}

/// The parts of an MqttAcl that conflict detection needs.
pub(super) struct Contribution<'a> {
    /// The MqttAcl's key.
    pub(super) name: String,
    pub(super) rules: Vec<ValidRule<'a>>,
    pub(super) subjects: Subjects,
}

/// One topic of one action of one rule.
struct Claim<'a> {
    /// The indices of the MqttAcl and of its rule, in evaluation order.
    at: (usize, usize),
    index: usize,
    topic: &'a str,
}

/// The conflicts of each contribution, which are in evaluation order.
pub(super) fn find_conflicts(contributions: &[Contribution<'_>]) -> Vec<Vec<Conflict>> {
    let claims = Claims::of(contributions);
    let numbered = contributions.iter().enumerate();
    numbered.map(|(acl, _)| claims.conflicts_of(contributions, acl)).collect()
}

#[derive(Default)]
struct Claims<'a> {
    claims: Vec<Claim<'a>>,
    by_kind: HashMap<ClaimKind, CoverIndex>,
}

/// An action and its effect.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct ClaimKind {
    /// The action as a number: the API's type has no hash.
    action: u8,
    allows: bool,
}

impl ClaimKind {
    fn new(action: RuleAction, allows: bool) -> Self {
        let action = match action {
            RuleAction::Publish => 0,
            RuleAction::Receive => 1,
            RuleAction::Subscribe => 2,
            RuleAction::Unsubscribe => 3,
            RuleAction::Replay => 4,
        };
        Self { action, allows }
    }
}

impl<'a> Claims<'a> {
    fn of(contributions: &'a [Contribution<'a>]) -> Self {
        let mut claims = Self::default();
        for (acl, contribution) in contributions.iter().enumerate() {
            for (position, rule) in contribution.rules.iter().enumerate() {
                // A literal with wildcards matches only that exact filter.
                let is_literal = rule.topic_match == TopicMatch::Literal;
                let wide = |t: &&str| !is_literal || !mqtt_protocol::topic::has_wildcard(t);
                for topic in rule.topics.iter().map(AsRef::as_ref).filter(wide) {
                    let claim = Claim { at: (acl, position), index: rule.index, topic };
                    claims.add(rule, claim);
                }
            }
        }
        claims
    }

    fn add(&mut self, rule: &ValidRule<'a>, claim: Claim<'a>) {
        let value = self.claims.len();
        for action in &rule.actions {
            let index = self.by_kind.entry(ClaimKind::new(*action, rule.allows())).or_default();
            index.insert(claim.topic, value);
        }
        self.claims.push(claim);
    }

    fn conflicts_of(&self, contributions: &[Contribution<'_>], acl: usize) -> Vec<Conflict> {
        let contribution = &contributions[acl];
        let mut conflicts = Vec::new();
        let mut included: HashMap<usize, bool> = HashMap::from([(acl, true)]);
        let mut is_included = |winner: usize| {
            *included.entry(winner).or_insert_with(|| {
                let [own, other] =
                    [acl, winner].map(|at| contributions[at].rules.first().and_then(|it| it.when));
                !contribution.subjects.is_empty()
                    && (other.is_none() || other == own)
                    && contributions[winner].subjects.includes(&contribution.subjects)
            })
        };
        for (position, rule) in contribution.rules.iter().enumerate() {
            for action in &rule.actions {
                for topic in &rule.topics {
                    let loser = Claim { at: (acl, position), index: rule.index, topic };
                    let opposite = ClaimKind::new(*action, !rule.allows());
                    let Some(winner) = self.winner(opposite, &loser, &mut is_included) else {
                        continue;
                    };
                    conflicts.push(conflict(contributions, rule, *action, &loser, winner));
                    if conflicts.len() == CONFLICTS_MAX {
                        return conflicts;
                    }
                }
            }
        }
        conflicts
    }

    /// The first entry with the opposite effect that always takes precedence over the loser.
    fn winner(
        &self,
        kind: ClaimKind,
        loser: &Claim<'_>,
        is_included: &mut dyn FnMut(usize) -> bool,
    ) -> Option<&Claim<'a>> {
        let index = self.by_kind.get(&kind)?;
        let mut first: Option<&Claim<'a>> = None;
        index.for_each_covering(loser.topic, &mut |values| {
            let candidates = values.iter().take(CANDIDATES_MAX).map(|value| &self.claims[*value]);
            let mut earlier = candidates.take_while(|claim| claim.at < loser.at);
            if let Some(found) = earlier.find(|claim| is_included(claim.at.0))
                && first.is_none_or(|first| found.at < first.at)
            {
                first = Some(found);
            }
        });
        first
    }
}

fn conflict(
    contributions: &[Contribution<'_>],
    rule: &ValidRule<'_>,
    action: RuleAction,
    loser: &Claim<'_>,
    winner: &Claim<'_>,
) -> Conflict {
    let acl = winner.at.0;
    Conflict {
        rule: rule.index,
        action,
        topic: loser.topic.to_owned(),
        allows: rule.allows(),
        winner: RuleRef {
            acl: (acl != loser.at.0).then(|| contributions[acl].name.clone()),
            rule: winner.index,
            topic: winner.topic.to_owned(),
        },
    }
}
