//! Decides whether a client that may not show warnings gets a partial answer or an error. It fails closed: Grafana and
//! Jaeger UI would present such an answer as complete.
//! Owns: which warnings are errors for these clients. Does not own: which routes they use (the query-frontend).
//! Guarantee: only spans that exist and were not read cause an error. A recorded loss or a limit never does, because
//! no repair would end it.

use crate::remote_error::Cause;
use crate::{Caller, DamagedBlocks, Engine, OTHER_TOPIC, QueryError, Warnings};

/// The end of each error.
const OPT_IN: &str = "A request with the header `X-Vivace-Partial: allow` gets the partial answer";

impl Engine {
    /// Fails if an answer lacks stored spans, unless its caller or the settings accept that.
    ///
    /// # Errors
    /// Names the cause and the remedy. Only an outage of the remote source is worth a retry.
    pub fn check_partial_answer(&self, caller: &Caller, warnings: &Warnings) -> Result<(), QueryError> {
        if caller.accepts_partial {
            return Ok(());
        }

        if !warnings.damaged.is_empty() && self.config.damaged_blocks != DamagedBlocks::Partial {
            return Err(QueryError::Damaged(format!("{}. {OPT_IN}", warnings.damage_message())));
        }
        if warnings.other_topic {
            return Err(QueryError::Damaged(format!("{OTHER_TOPIC}. {OPT_IN}")));
        }

        let Some(gap) = &warnings.remote else { return Ok(()) };
        let with_remedy = |remedy| format!("{}. {remedy}. {OPT_IN}", gap.message);
        match gap.cause {
            Cause::Partial => Ok(()),
            Cause::Forbidden => Err(QueryError::Forbidden(with_remedy("Choose a later time range"))),
            Cause::Unsupported => Err(QueryError::Invalid(with_remedy("Choose a later time range"))),
            Cause::Unanswered | Cause::Failed => Err(QueryError::Remote(with_remedy(
                "Choose a later time range, repair Tempo, or unset VIVACE_QUERY_FRONTEND_HISTORY_URL if it is gone",
            ))),
        }
    }

    /// The same for a list of names or values, whose time range users cannot choose. It may lack what the remote
    /// source cannot or may not be asked for, because nobody could do anything about that error.
    ///
    /// # Errors
    /// Names the cause and the remedy.
    pub fn check_partial_list(&self, caller: &Caller, warnings: &Warnings) -> Result<(), QueryError> {
        match self.check_partial_answer(caller, warnings) {
            Err(QueryError::Forbidden(_) | QueryError::Invalid(_)) => Ok(()),
            checked => checked,
        }
    }
}
