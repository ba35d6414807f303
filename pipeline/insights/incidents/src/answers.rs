//! Answers are silences, as in Alertmanager, and acknowledgements. This decides which of them apply to an incident.
//! Does not own: storing answers (`watcher`), or what "normal" does to detection (vivace-detector).
//! Guarantee: muting a service does not hide what others suffer from a culprit that is not muted.

mod party;

use vivace_api::answers::{Action, AnswerScope, IncidentAnswer};
use vivace_api::changes::Change;

pub(crate) use self::party::Party;

/// Sets `answers` and `muted` of an incident, as they were at this time.
pub fn attach(change: &mut Change, answers: &[IncidentAnswer], at_ms: u64, is_masked: bool) {
    if change.id.is_none() {
        return;
    }

    // Whoever has answered a warning has not seen the outage that it became.
    let answers = answers.iter().filter(|answer| {
        answer.action == Action::Normal || !(answer.scope.only_warnings && change.kind.is_critical())
    });

    // An incident that ended during a mute stays muted, also in the calm minutes before it is closed.
    let last_ms = change.until_ms.map_or(at_ms, |until_ms| until_ms.min(at_ms));
    let in_effect = answers.clone().filter(|answer| {
        let covers_last_harm = answer.undone_ms.is_none() && answer.is_active(change.last_bad_ms);
        answer.is_active(last_ms) || covers_last_harm
    });
    let mut muting = muting(change, in_effect.clone().filter(|answer| answer.action == Action::Mute));
    muting.extend(ignoring(change, in_effect));

    let applying = answers
        .filter(|answer| muting.contains(&answer.id) || (answer.is_active(at_ms) && names(answer, change)));
    change.answers =
        applying.map(|answer| if is_masked { without_text(answer) } else { answer.clone() }).collect();
    change.muted = change.answers.iter().any(|answer| answer.action.mutes());
}

/// The answers that ignore an error at this time, in an environment. Without one, those that hold for all.
pub(crate) fn ignores_in<'a>(
    answers: &'a [IncidentAnswer],
    environment: Option<&str>,
    at_ms: u64,
) -> Vec<&'a IncidentAnswer> {
    let applies = |answer: &&IncidentAnswer| {
        answer.action == Action::Ignore
            && answer.is_active(at_ms)
            && matches(answer.scope.environment.as_deref(), environment.unwrap_or_default())
    };
    answers.iter().filter(applies).collect()
}

/// The scope of an answer to this incident: its likeliest culprit, in its environment and at its severity.
#[must_use]
pub fn scope_of(incident: &Change) -> AnswerScope {
    let scope = AnswerScope {
        environment: Some(incident.environment.clone().unwrap_or_default()),
        only_warnings: !incident.kind.is_critical(),
        ..AnswerScope::default()
    };
    match Party::culprits(incident)[0] {
        Party::Service { name, namespace } => {
            AnswerScope { service: Some(name.to_owned()), namespace: namespace.map(str::to_owned), ..scope }
        }
        Party::Dependency { name, .. } => AnswerScope { dependency: Some(name.to_owned()), ..scope },
        Party::Watcher => AnswerScope { dependency: Some(String::new()), ..scope },
    }
}

/// An answer follows its incident when that proves to be one with another.
fn names(answer: &IncidentAnswer, change: &Change) -> bool {
    answer.incident == change.id || answer.incident.as_ref().is_some_and(|id| change.aliases.contains(id))
}

/// The ids of the mutes that name the incident, or together cover all its culprits, or all its victims.
fn muting<'a>(change: &Change, mutes: impl Iterator<Item = &'a IncidentAnswer>) -> Vec<u64> {
    let environment = change.environment.as_deref().unwrap_or_default();
    let mutes: Vec<_> =
        mutes.filter(|mute| matches(mute.scope.environment.as_deref(), environment)).collect();

    let mut ids: Vec<_> = mutes.iter().filter(|mute| names(mute, change)).map(|mute| mute.id).collect();

    // A host was a dependency for as long as its service's spans were missing, or were not joined with the calls.
    let by_host = change.culprit_hosts.iter().map(|name| {
        let mut culprits = Party::culprits(change);
        culprits[0] = Party::Dependency { name, system: None };
        culprits
    });

    for parties in [Party::culprits(change), Party::victims(change)].into_iter().chain(by_host) {
        if parties.iter().all(|party| mutes.iter().any(|mute| party.is_named_by(mute))) {
            let covering = mutes.iter().filter(|mute| parties.iter().any(|party| party.is_named_by(mute)));
            ids.extend(covering.map(|mute| mute.id));
        }
    }
    ids
}

/// The ids of the answers whose errors account for the incident together; none once one of them is undone.
fn ignoring<'a>(change: &Change, in_effect: impl Iterator<Item = &'a IncidentAnswer>) -> Vec<u64> {
    let ignores = in_effect.filter(|answer| answer.action == Action::Ignore);
    let ids: Vec<_> = ignores.map(|answer| answer.id).filter(|id| change.ignored_by.contains(id)).collect();
    if ids.len() == change.ignored_by.len() { ids } else { Vec::new() }
}

pub(crate) fn matches(required: Option<&str>, name: &str) -> bool {
    required.is_none_or(|required| required == name)
}

/// Names and comments may tell of hidden spans.
fn without_text(answer: &IncidentAnswer) -> IncidentAnswer {
    IncidentAnswer {
        action: answer.action,
        since_ms: answer.since_ms,
        until_ms: answer.until_ms,
        ..IncidentAnswer::default()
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
            culprit_systems: vec![Some("postgresql".into())],
            ..Change::default()
        }
    }

    fn mute(scope: AnswerScope) -> IncidentAnswer {
        IncidentAnswer {
            action: Action::Mute,
            scope,
            since_ms: 10,
            until_ms: Some(20),
            ..IncidentAnswer::default()
        }
    }

    fn mute_service(name: &str) -> IncidentAnswer {
        mute(AnswerScope { service: Some(name.into()), ..AnswerScope::default() })
    }

    fn is_muted(mut change: Change, answers: &[IncidentAnswer], at_ms: u64) -> bool {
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

        let undone = [IncidentAnswer { undone_ms: Some(12), ..all[0].clone() }];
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
        let answers = [IncidentAnswer { incident: Some("first".into()), ..mute(scope_of(&slow_database())) }];
        let again = Change { id: Some("second".into()), ..slow_database() };

        assert!(is_muted(again.clone(), &answers, 15));
        assert!(!is_muted(Change { environment: None, ..again }, &answers, 15));
        assert!(!is_muted(Change { kind: ChangeKind::Errors, ..slow_database() }, &answers, 15));
    }

    #[test]
    fn a_mute_follows_its_incident_into_another() {
        let answers = [IncidentAnswer { incident: Some("younger".into()), ..mute_service("cart") }];
        assert!(!is_muted(slow_database(), &answers, 15));
        assert!(is_muted(Change { aliases: vec!["younger".into()], ..slow_database() }, &answers, 15));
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
    fn a_dependency_is_muted_by_each_name_that_views_show() {
        let by = |name: &str| mute(AnswerScope { dependency: Some(name.into()), ..AnswerScope::default() });
        for name in ["pg", "pg:5432", "postgresql", "postgresql at pg", "postgresql (database)"] {
            assert!(is_muted(slow_database(), &[by(name)], 15), "{name}");
        }
        for name in ["pg-2", "postgresql at pg-2", "redis at pg", "orders", "pg (replica)"] {
            assert!(!is_muted(slow_database(), &[by(name)], 15), "{name}");
        }

        let of_other_host = IncidentAnswer { incident: Some("other".into()), ..by("postgresql") };
        assert!(!is_muted(slow_database(), &[of_other_host], 15));
    }

    #[test]
    fn muting_all_services_covers_the_loss_of_their_spans() {
        let no_spans = Change {
            service: String::new(),
            culprits: vec![],
            affected: vec!["api".into(), "orders".into()],
            affected_namesakes: vec!["mail/api".into(), "shop/api".into()],
            ..slow_database()
        };
        let all = ["orders", "mail/api", "shop/api"].map(mute_service);
        assert!(is_muted(no_spans.clone(), &all, 15));
        assert!(!is_muted(no_spans.clone(), &all[..2], 15));
        assert!(!is_muted(no_spans, &[], 15));
    }

    #[test]
    fn only_a_mute_of_everything_or_of_its_own_covers_the_watcher() {
        let watcher = Change { id: Some("watcher".into()), kind: ChangeKind::Silent, ..Change::default() };
        let no_spans = Change { id: Some("gap".into()), affected: vec!["orders".into()], ..watcher.clone() };
        let of = |change: &Change| IncidentAnswer { incident: change.id.clone(), ..mute(scope_of(change)) };
        let environment = AnswerScope { environment: Some("production".into()), ..AnswerScope::default() };

        assert!(is_muted(watcher.clone(), &[mute(AnswerScope::default())], 15));
        assert!(is_muted(watcher.clone(), &[of(&watcher)], 15));
        assert!(!is_muted(no_spans.clone(), &[of(&watcher)], 15));
        assert!(!is_muted(watcher, &[of(&no_spans), mute(environment), mute_service("orders")], 15));
    }

    #[test]
    fn ignored_errors_mute_only_what_they_account_for_and_only_together() {
        let scope = AnswerScope { service: Some("orders".into()), ..AnswerScope::default() };
        let mut answers = [1, 2].map(|id| IncidentAnswer {
            id,
            action: Action::Ignore,
            scope: scope.clone(),
            ..IncidentAnswer::default()
        });
        let failing = Change { kind: ChangeKind::Errors, culprits: vec![], ..slow_database() };
        let accounted = Change { ignored_by: vec![1, 2], ..failing.clone() };

        assert!(!is_muted(failing, &answers, 15));
        assert!(is_muted(accounted.clone(), &answers, 15));

        answers[1].undone_ms = Some(12);
        assert!(!is_muted(accounted, &answers, 15));
    }

    #[test]
    fn a_masked_caller_gets_no_text() {
        let mut change = slow_database();
        let answer =
            IncidentAnswer { author: "on-call".into(), comment: "secret".into(), ..mute(scope_of(&change)) };
        attach(&mut change, &[answer], 15, true);
        assert_eq!(change.answers, [mute(AnswerScope::default())]);
    }
}
