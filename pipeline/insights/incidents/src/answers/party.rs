//! Who takes part in an incident, and the names by which a mute can mean them.
//! Guarantee: a name that the map or an incident shows for a service or dependency matches it. A queue is neither:
//! its broker is the dependency.

use vivace_api::answers::IncidentAnswer;
use vivace_api::changes::Change;
use vivace_trace::roles::{peer_name, system_name};

/// The types of nodes, which the map adds to equal names: `redis (database)`.
const NODE_TYPES: [&str; 4] = ["service", "database", "queue", "external"];

/// What takes part in an incident.
#[derive(Clone, Copy)]
pub(crate) enum Party<'a> {
    /// It has a namespace only if it shares its name. The empty name stands for the way of all spans to Vivace.
    Service { name: &'a str, namespace: Option<&'a str> },
    /// Its name is its host, or else its system.
    Dependency { name: &'a str, system: Option<&'a str> },
    /// Vivace's own search for incidents. A scope has it as the dependency with the empty name.
    Watcher,
}

impl<'a> Party<'a> {
    /// There is at least one.
    pub(crate) fn culprits(change: &'a Change) -> Vec<Self> {
        // The API and stored mutes name a rule and its group as a dependency, so one comparison serves both.
        if let Some(name) = &change.alert_key {
            return vec![Self::Dependency { name, system: None }];
        }
        if change.culprits.is_empty() {
            return vec![Self::source(change)];
        }

        let parties = change.culprits.iter().enumerate().map(|(position, culprit)| {
            let system = change.culprit_systems.get(position).and_then(Option::as_deref);
            match (&culprit.dependency, &culprit.service) {
                (Some(name), _) => Self::Dependency { name, system },
                (None, Some(name)) => Self::Service { name, namespace: culprit.namespace.as_deref() },
                (None, None) => Self::source(change),
            }
        });
        parties.collect()
    }

    /// There is at least one.
    pub(crate) fn victims(change: &'a Change) -> Vec<Self> {
        let namesakes: Vec<_> =
            change.affected_namesakes.iter().filter_map(|path| path.split_once('/')).collect();
        let others = change.affected.iter().filter(|name| namesakes.iter().all(|(_, shared)| shared != name));

        let mut parties: Vec<_> = others.map(|name| Self::Service { name, namespace: None }).collect();
        parties.extend(
            namesakes.iter().map(|&(namespace, name)| Self::Service { name, namespace: Some(namespace) }),
        );

        // If all spans are missing, only the services that have lost them suffer.
        if parties.is_empty() || !change.service.is_empty() {
            parties.push(Self::source(change));
        }
        parties
    }

    fn source(change: &'a Change) -> Self {
        if let Some(name) = change.alert_key.as_ref().filter(|_| change.service.is_empty()) {
            return Self::Dependency { name, system: None };
        }
        if change.service.is_empty() && change.affected.is_empty() && change.culprits.is_empty() {
            return Self::Watcher;
        }
        Self::Service { name: &change.service, namespace: change.namespace.as_deref() }
    }

    /// Whether the mute names it. That says nothing about the environment.
    pub(crate) fn is_named_by(self, mute: &IncidentAnswer) -> bool {
        let scope = &mute.scope;
        let typed = match (self, &scope.service, &scope.dependency) {
            (_, None, None) => return true,
            (Self::Service { .. }, Some(typed), None) => typed,
            (Self::Dependency { .. } | Self::Watcher, None, Some(typed)) => typed,
            _ => return false,
        };

        let (name, is_in_namespace) = match self {
            Self::Service { name, namespace } => {
                (name, namespace.zip(scope.namespace.as_deref()).is_none_or(|(own, wanted)| own == wanted))
            }
            Self::Dependency { name, .. } => (name, true),
            Self::Watcher => ("", true),
        };

        // The mute of an incident has its culprit's exact name. The host `redis` must not stand for all of that system.
        let is_typed = mute.incident.is_none();
        is_in_namespace && (typed == name || (is_typed && self.is_shown_as(without_node_type(typed))))
    }

    fn is_shown_as(self, typed: &str) -> bool {
        match self {
            Self::Service { name, namespace } => {
                typed == name || namespace.is_some_and(|namespace| typed == format!("{namespace}/{name}"))
            }
            Self::Dependency { name, system } => {
                let is_host = |typed: &str| peer_name(typed) == name;
                let is_system = |typed: &str| system.is_some_and(|system| system_name(typed) == system);
                match typed.split_once(" at ") {
                    Some((typed_system, typed_host)) => is_system(typed_system) && is_host(typed_host),
                    None => is_host(typed) || is_system(typed),
                }
            }
            Self::Watcher => false,
        }
    }
}

/// `redis`, of `redis (database)` or `redis (database 2)`.
fn without_node_type(typed: &str) -> &str {
    let Some((name, addition)) = typed.strip_suffix(')').and_then(|rest| rest.rsplit_once(" (")) else {
        return typed;
    };
    let node_type = addition.split(' ').next().unwrap_or_default();
    if NODE_TYPES.contains(&node_type) { name } else { typed }
}
