//! Decides which answers apply to an incident, for views and messages alike.
//! Does not own: storing answers (vivace-query-frontend), or what "normal" does to detection (vivace-incidents).
//! Guarantee: muting a service does not hide what others suffer from a culprit that is not muted.

use vivace_api::answers::{Action, Answer, AnswerScope};
use vivace_api::changes::Change;

/// A service or a dependency that takes part in an incident.
#[derive(Clone, Copy)]
enum Party<'a> {
    Service { name: &'a str, namespace: Option<&'a str> },
    Dependency(&'a str),
}

/// Sets `answers` and `muted` of an incident, as they were at this time.
pub fn attach(change: &mut Change, answers: &[Answer], at_ms: u64, is_masked: bool) {
    if change.id.is_none() {
        return;
    }

    // Whoever has answered a warning has not seen the outage that it became.
    let answers = answers.iter().filter(|answer| {
        answer.action == Action::Normal || !(answer.scope.only_warnings && change.kind.is_critical())
    });

    // An incident that ended during a mute stays muted, also in the calm minutes before it is closed.
    let last_ms = change.until_ms.map_or(at_ms, |until_ms| until_ms.min(at_ms));
    let mutes = answers.clone().filter(|answer| {
        let covers_last_harm = answer.undone_ms.is_none() && answer.is_active(change.last_bad_ms);
        answer.action == Action::Mute && (answer.is_active(last_ms) || covers_last_harm)
    });
    let muting = muting(change, mutes);

    let applying = answers
        .filter(|answer| muting.contains(&answer.id) || (answer.is_active(at_ms) && names(answer, change)));
    change.answers =
        applying.map(|answer| if is_masked { without_text(answer) } else { answer.clone() }).collect();
    change.muted = change.answers.iter().any(|answer| answer.action == Action::Mute);
}

/// The scope of an answer to this incident: its likeliest culprit, in its environment and at its severity.
#[must_use]
pub fn scope_of(incident: &Change) -> AnswerScope {
    let scope = AnswerScope {
        environment: Some(incident.environment.clone().unwrap_or_default()),
        only_warnings: !incident.kind.is_critical(),
        ..AnswerScope::default()
    };
    match culprits(incident)[0] {
        Party::Service { name, namespace } => {
            AnswerScope { service: Some(name.to_owned()), namespace: namespace.map(str::to_owned), ..scope }
        }
        Party::Dependency(name) => AnswerScope { dependency: Some(name.to_owned()), ..scope },
    }
}

/// A mute does not follow its incident into a larger one.
fn names(answer: &Answer, change: &Change) -> bool {
    let is_alias = answer.incident.as_ref().is_some_and(|id| change.aliases.contains(id));
    answer.incident == change.id || (is_alias && answer.action != Action::Mute)
}

/// The ids of the mutes that name the incident, or together cover all its culprits, or all its victims.
fn muting<'a>(change: &Change, mutes: impl Iterator<Item = &'a Answer>) -> Vec<u64> {
    let environment = change.environment.as_deref().unwrap_or_default();
    let mutes: Vec<_> =
        mutes.filter(|mute| matches(mute.scope.environment.as_deref(), environment)).collect();

    let mut ids: Vec<_> = mutes.iter().filter(|mute| names(mute, change)).map(|mute| mute.id).collect();
    for parties in [culprits(change), victims(change)] {
        if parties.iter().all(|party| mutes.iter().any(|mute| party.is_in(&mute.scope))) {
            let covering = mutes.iter().filter(|mute| parties.iter().any(|party| party.is_in(&mute.scope)));
            ids.extend(covering.map(|mute| mute.id));
        }
    }
    ids
}

/// There is at least one.
fn culprits(change: &Change) -> Vec<Party<'_>> {
    if change.culprits.is_empty() {
        return vec![source(change)];
    }

    let parties = change.culprits.iter().map(|culprit| match (&culprit.dependency, &culprit.service) {
        (Some(name), _) => Party::Dependency(name),
        (None, Some(name)) => Party::Service { name, namespace: culprit.namespace.as_deref() },
        (None, None) => source(change),
    });
    parties.collect()
}

fn victims(change: &Change) -> Vec<Party<'_>> {
    let mut parties = vec![source(change)];
    parties.extend(change.affected.iter().map(|name| Party::Service { name, namespace: None }));

    let namesakes = change.affected_namesakes.iter().filter_map(|path| path.split_once('/'));
    parties.extend(namesakes.map(|(namespace, name)| Party::Service { name, namespace: Some(namespace) }));
    parties
}

fn source(change: &Change) -> Party<'_> {
    Party::Service { name: &change.service, namespace: change.namespace.as_deref() }
}

impl Party<'_> {
    fn is_in(self, scope: &AnswerScope) -> bool {
        match self {
            // A service has a namespace here only if it shares its name.
            Self::Service { name, namespace } => {
                scope.dependency.is_none()
                    && matches(scope.service.as_deref(), name)
                    && namespace.is_none_or(|namespace| matches(scope.namespace.as_deref(), namespace))
            }
            Self::Dependency(name) => scope.service.is_none() && matches(scope.dependency.as_deref(), name),
        }
    }
}

fn matches(required: Option<&str>, name: &str) -> bool {
    required.is_none_or(|required| required == name)
}

/// Names and comments may tell of hidden spans.
fn without_text(answer: &Answer) -> Answer {
    Answer {
        action: answer.action,
        since_ms: answer.since_ms,
        until_ms: answer.until_ms,
        ..Answer::default()
    }
}

#[cfg(test)]
mod tests {
    use vivace_api::changes::{ChangeKind, Culprit};

    use super::*;

    fn slow_database() -> Change {
        Change {
            id: Some("first".into()),
            kind: ChangeKind::Slower,
            environment: Some("production".into()),
            service: "orders".into(),
            affected: vec!["billing".into()],
            culprits: vec![Culprit { dependency: Some("pg".into()), ..Culprit::default() }],
            ..Change::default()
        }
    }

    fn mute(scope: AnswerScope) -> Answer {
        Answer { action: Action::Mute, scope, since_ms: 10, until_ms: Some(20), ..Answer::default() }
    }

    fn mute_service(name: &str) -> Answer {
        mute(AnswerScope { service: Some(name.into()), ..AnswerScope::default() })
    }

    fn is_muted(mut change: Change, answers: &[Answer], at_ms: u64) -> bool {
        attach(&mut change, answers, at_ms, false);
        change.muted
    }

    #[test]
    fn a_mute_holds_during_its_time_and_for_what_ended_then() {
        let all = [mute(AnswerScope::default())];
        assert_eq!(
            [9, 10, 19, 20].map(|at_ms| is_muted(slow_database(), &all, at_ms)),
            [false, true, true, false]
        );
        assert!(is_muted(Change { until_ms: Some(15), ..slow_database() }, &all, 99));
        assert!(is_muted(Change { last_bad_ms: 19, ..slow_database() }, &all, 25));
        assert!(!is_muted(Change { until_ms: Some(5), ..slow_database() }, &all, 15));

        let undone = [Answer { undone_ms: Some(12), ..all[0].clone() }];
        assert_eq!([11, 12].map(|at_ms| is_muted(slow_database(), &undone, at_ms)), [true, false]);
    }

    #[test]
    fn a_muted_service_hides_no_other() {
        let both = [mute_service("orders"), mute_service("billing")];
        assert!(!is_muted(slow_database(), &both[..1], 15));
        assert!(is_muted(slow_database(), &both, 15));

        let culprits =
            ["orders", "billing"].map(|name| Culprit { service: Some(name.into()), ..Culprit::default() });
        assert!(is_muted(Change { culprits: culprits[..1].into(), ..slow_database() }, &both[..1], 15));
        assert!(!is_muted(Change { culprits: culprits.into(), ..slow_database() }, &both[..1], 15));
    }

    #[test]
    fn the_mute_of_an_incident_covers_its_return_but_nothing_worse_or_elsewhere() {
        let answers = [Answer { incident: Some("first".into()), ..mute(scope_of(&slow_database())) }];
        let again = Change { id: Some("second".into()), ..slow_database() };

        assert!(is_muted(again.clone(), &answers, 15));
        assert!(!is_muted(Change { environment: None, ..again.clone() }, &answers, 15));
        assert!(!is_muted(Change { kind: ChangeKind::Errors, ..slow_database() }, &answers, 15));
        assert!(!is_muted(Change { aliases: vec!["first".into()], culprits: vec![], ..again }, &answers, 15));
    }

    #[test]
    fn namesakes_are_muted_apart() {
        let [shop, mail] = ["shop", "mail"].map(|name| Change {
            namespace: Some(name.into()),
            culprits: vec![],
            ..slow_database()
        });
        let answers = [mute(scope_of(&shop))];
        assert!(is_muted(shop, &answers, 15));
        assert!(!is_muted(mail, &answers, 15));
    }

    #[test]
    fn a_masked_caller_gets_no_text() {
        let mut change = slow_database();
        let answer = Answer { author: "on-call".into(), comment: "secret".into(), ..mute(scope_of(&change)) };
        attach(&mut change, &[answer], 15, true);
        assert_eq!(change.answers, [mute(AnswerScope::default())]);
    }
}
