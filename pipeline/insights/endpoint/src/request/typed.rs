//! Typed requests: one declaration of a route's parameters gives both its handler's argument and its OpenAPI entry.
//! Guarantee: a field keeps its error until the handler uses it. So the handler decides which of several mistakes is
//! reported, and a parameter without an effect is not refused.

use std::time::Duration;

use jiff::tz::TimeZone;
use vivace_input::read_seconds_or_duration;

use super::params::{InvalidParameter, Params, Parsed, RawParameter};
use crate::openapi::Parameter;

/// Declares a struct that is a [`ParameterSet`].
///
/// A field is either one parameter, as in `sample: Parsed<bool> = Parameter::flag("sample", "…")`, whose type is a
/// [`FromParameter`]. Or it is another set, as in `range: RecentRange`. The document lists them in this order, and the
/// compiler warns of a private field that no handler reads.
#[macro_export]
macro_rules! parameters {
    (@declared $set:ty) => { <$set as $crate::request::typed::ParameterSet>::declared() };
    (@declared $value:ty, $parameter:expr) => { Vec::from([$parameter]) };
    (@read $params:ident, $set:ty) => { $crate::request::typed::ParameterSet::read($params) };
    (@read $params:ident, $value:ty, $parameter:expr) => {
        $crate::request::typed::FromParameter::read($parameter, $params)
    };
    (
        $(#[$doc:meta])*
        $vis:vis struct $name:ident { $($field_vis:vis $field:ident: $type:ty $(= $parameter:expr)?,)+ }
    ) => {
        $(#[$doc])*
        #[derive(Debug)]
        #[allow(missing_docs, reason = "its parameter describes each field")]
        $vis struct $name { $($field_vis $field: $type,)+ }

        impl $crate::request::typed::ParameterSet for $name {
            fn declared() -> Vec<$crate::openapi::Parameter> {
                [$($crate::parameters!(@declared $type $(, $parameter)?)),+].concat()
            }

            fn read(params: &$crate::request::params::Params) -> Self {
                Self { $($field: $crate::parameters!(@read params, $type $(, $parameter)?),)+ }
            }
        }
    };
}

/// The query parameters of a route, or some that several routes share.
pub trait ParameterSet: Send + 'static {
    /// Their names and descriptions.
    fn declared() -> Vec<Parameter>;

    /// Their values in a request.
    fn read(params: &Params) -> Self;
}

impl ParameterSet for () {
    fn declared() -> Vec<Parameter> {
        Vec::new()
    }

    fn read(_: &Params) -> Self {}
}

/// A type that the value of a parameter can have.
pub trait FromParameter {
    /// Its value in a request.
    fn read(parameter: Parameter, params: &Params) -> Self;
}

/// For a handler that parses it itself.
impl FromParameter for RawParameter {
    fn read(parameter: Parameter, params: &Params) -> Self {
        params.raw(parameter.name)
    }
}

/// The first value, unless it is empty.
impl FromParameter for Option<String> {
    fn read(parameter: Parameter, params: &Params) -> Self {
        params.raw(parameter.name).text
    }
}

/// All values, also empty ones.
impl FromParameter for Vec<String> {
    fn read(parameter: Parameter, params: &Params) -> Self {
        params.all(parameter.name).map(str::to_owned).collect()
    }
}

impl FromParameter for Parsed<bool> {
    fn read(parameter: Parameter, params: &Params) -> Self {
        params.raw(parameter.name).flag()
    }
}

/// Any unsigned number. The engine has its default and its bounds.
impl FromParameter for Parsed<Option<u32>> {
    fn read(parameter: Parameter, params: &Params) -> Self {
        params.raw(parameter.name).number()
    }
}

/// A number with the default and the bounds of [`Parameter::count`] or [`Parameter::up_to`].
impl FromParameter for Parsed<u32> {
    fn read(parameter: Parameter, params: &Params) -> Self {
        let (default, bounds) = parameter.default_and_bounds().expect("it is declared as a bounded number");
        let number = params.raw(parameter.name).number()?.unwrap_or(default);
        if bounds.contains(&number) {
            return Ok(number);
        }

        let rule = match bounds.into_inner() {
            (0, max) => format!("at most {max}"),
            (min, max) => format!("from {min} to {max}"),
        };
        Err(InvalidParameter(format!("{} must be {rule}, not {number}", parameter.name)))
    }
}

/// The same without its default.
impl FromParameter for Option<Parsed<u32>> {
    fn read(parameter: Parameter, params: &Params) -> Self {
        params.get(parameter.name).map(|_| FromParameter::read(parameter, params))
    }
}

impl FromParameter for Parsed<Option<Duration>> {
    fn read(parameter: Parameter, params: &Params) -> Self {
        params.raw(parameter.name).duration()
    }
}

/// Zero if it is not given.
impl FromParameter for Parsed<Duration> {
    fn read(parameter: Parameter, params: &Params) -> Self {
        params.raw(parameter.name).duration().map(Option::unwrap_or_default)
    }
}

/// By its IANA name.
impl FromParameter for Parsed<Option<TimeZone>> {
    fn read(parameter: Parameter, params: &Params) -> Self {
        let known = |name: &str| TimeZone::get(name).ok().filter(|zone| !zone.is_unknown());
        params.raw(parameter.name).parse("a name such as Europe/Berlin", known)
    }
}

/// The interval of a time series in nanoseconds; 0 if it is not given.
#[derive(Clone, Copy, Debug)]
pub struct Step(pub u64);

impl FromParameter for Parsed<Step> {
    fn read(parameter: Parameter, params: &Params) -> Self {
        let nanos = params.raw(parameter.name).parse("seconds or a duration such as 30s", |text| {
            u64::try_from(read_seconds_or_duration(text).ok()?.as_nanos()).ok().filter(|nanos| *nanos > 0)
        })?;
        Ok(Step(nanos.unwrap_or(0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    parameters! {
        struct Page {
            limit: Parsed<u32> = Parameter::count("limit", 5, 9, ""),
            skip: Parsed<u32> = Parameter::up_to("skip", 0, 9, ""),
        }
    }

    parameters! {
        struct Chart {
            page: Page,
            step: Parsed<Step> = Parameter::text("step", ""),
        }
    }

    fn chart(query: &str) -> Chart {
        Chart::read(&Params::of(&format!("/?{query}").parse().unwrap()).unwrap())
    }

    #[test]
    fn a_set_lists_the_parameters_of_its_parts() {
        let names: Vec<_> = Chart::declared().iter().map(|parameter| parameter.name).collect();
        assert_eq!(names, ["limit", "skip", "step"]);
    }

    #[test]
    fn each_field_has_its_default_or_its_own_error() {
        assert_eq!(chart("skip=x").page.limit.unwrap(), 5);

        let Page { limit, skip } = chart("limit=0&skip=10").page;
        assert_eq!(limit.unwrap_err().to_string(), "limit must be from 1 to 9, not 0");
        assert_eq!(skip.unwrap_err().to_string(), "skip must be at most 9, not 10");
    }

    #[test]
    fn steps_are_seconds_or_durations() {
        let step = |text: &str| chart(&format!("step={text}")).step.ok().map(|step| step.0);
        assert_eq!(step(""), Some(0));
        assert_eq!(step("1.5"), Some(1_500_000_000));
        assert_eq!(step("28s"), Some(28_000_000_000));
        for wrong in ["0", "-1", "x", "0s", "NaN"] {
            assert_eq!(step(wrong), None, "{wrong}");
        }
    }
}
