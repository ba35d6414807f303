//! What plans report of themselves: what each access path reads, and why a cheaper one does not apply.
//! Does not own: making plans (`plan`), their words (`preview`).

mod dry_run;
mod reason;
mod usage;

pub(crate) use self::dry_run::{DryRun, Findings};
pub(crate) use self::reason::{Reason, Rejection};
pub(crate) use self::usage::{Amount, Usage};
