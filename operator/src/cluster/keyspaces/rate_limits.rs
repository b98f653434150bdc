//! Computes the rate limits of keyspaces from their objects and allowances, and reports them in the status. Pure.
//!
//! A tenant must not escape its maximum by deleting its object or getting it refused. So the maximum applies to every
//! keyspace of the namespace, regardless of admission.

#[cfg(test)]
mod tests;

use super::Finding;
use super::status::INVALID;
use dtkv_client::v1::Keyspace;
use dtkv_crds::{Allowance, DtKvKeyspace, KeyspaceRateLimits, names};
use dtkv_operator_decide::keyspace::{Catalog, Rates};
use dtkv_operator_decide::observed::Cluster;
use dtkv_operator_decide::quantity;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use std::collections::BTreeMap;

/// The message for a keyspace with limits that a node would ignore.
pub const TOO_OLD: &str = "this keyspace or its allowance has rate limits, which nodes up to 0.25.0 do not enforce; ask the \
                           cluster's owner to raise spec.version, or wait for the upgrade to finish";
/// The lowest valid byte rate. It catches 0, which nodes treat as unlimited, and a forgotten unit.
const BYTES_MIN: u64 = 1 << 10;

/// The rate limits of an allowance.
struct Bounds {
    default: Rates,
    max: Rates,
}

impl Bounds {
    fn of(allowance: &Allowance) -> Result<Bounds, Finding> {
        let invalid = |why: String| {
            let advice = "ask the cluster's owner to correct spec.keyspaces";
            ("AllowanceInvalid", format!("in the allowance of this namespace, {why}; {advice}"))
        };
        Ok(Bounds {
            default: parse("defaultRateLimits", allowance.default_rate_limits.as_ref()).map_err(invalid)?,
            max: parse("maxRateLimits", allowance.max_rate_limits.as_ref()).map_err(invalid)?,
        })
    }

    fn with_defaults(&self, own: Rates) -> Rates {
        let or = |own: u64, default: u64| if own == 0 { default } else { own };
        Rates {
            operations: or(own.operations, self.default.operations),
            bytes: or(own.bytes, self.default.bytes),
        }
    }

    fn capped(&self, rates: Rates) -> Rates {
        let lower = |rate: u64, max: u64| [rate, max].into_iter().filter(|it| *it > 0).min().unwrap_or(0);
        Rates {
            operations: lower(rates.operations, self.max.operations),
            bytes: lower(rates.bytes, self.max.bytes),
        }
    }
}

fn parse(field: &str, limits: Option<&KeyspaceRateLimits>) -> Result<Rates, String> {
    let Some(limits) = limits else { return Ok(Rates::NONE) };
    if limits.operations_per_second == Some(0) {
        return Err(format!("{field}.operationsPerSecond must be at least 1"));
    }
    let bytes = match &limits.bytes_per_second {
        Some(rate) => quantity::bytes(&rate.0).filter(|bytes| *bytes >= BYTES_MIN).ok_or_else(|| {
            format!("{field}.bytesPerSecond must be a quantity between 1Ki and 7Ei, like 10Mi")
        })?,
        None => 0,
    };
    Ok(Rates { operations: limits.operations_per_second.unwrap_or(0), bytes })
}

fn specified(object: &DtKvKeyspace) -> Result<Rates, Finding> {
    parse("spec.rateLimits", object.spec.rate_limits.as_ref()).map_err(|why| (INVALID, why))
}

/// Checks that an object's rate limits are valid and within its allowance. An object that destroys its keyspace always
/// passes.
pub fn check(object: &DtKvKeyspace, allowance: &Allowance) -> Result<(), Finding> {
    if object.asks_to_destroy() {
        return Ok(());
    }
    let own = specified(object)?;
    let max = Bounds::of(allowance)?.max;
    let exceeded = |field: &str, own: String, max: String| {
        let message = format!(
            "spec.rateLimits.{field} is {own}, and a keyspace of this namespace gets at most {max}; specify less, or ask \
             the cluster's owner to raise maxRateLimits in spec.keyspaces"
        );
        Err(("AllowanceExceeded", message))
    };
    if max.operations > 0 && own.operations > max.operations {
        return exceeded("operationsPerSecond", own.operations.to_string(), max.operations.to_string());
    }
    if max.bytes > 0 && own.bytes > max.bytes {
        return exceeded("bytesPerSecond", quantity::of_bytes(own.bytes), quantity::of_bytes(max.bytes));
    }
    Ok(())
}

/// The desired rate limits of all keyspaces in the allowed namespaces, by name. A keyspace without a valid object keeps
/// its current limits, capped at the maximum. Keyspaces with an invalid allowance are left unchanged.
pub fn wanted(
    objects: &[DtKvKeyspace],
    allowances: &[Allowance],
    catalog: &Catalog,
) -> BTreeMap<String, Rates> {
    let bounds: BTreeMap<&str, Bounds> =
        allowances.iter().filter_map(|it| Some((it.namespace.as_str(), Bounds::of(it).ok()?))).collect();
    let own: BTreeMap<String, Rates> =
        objects.iter().filter_map(|it| Some((it.keyspace(), specified(it).ok()?))).collect();
    let limits = |entry: &Keyspace| {
        let bounds = bounds.get(names::namespace_of_keyspace(&entry.name)?)?;
        let rates = match own.get(&entry.name) {
            Some(own) => bounds.with_defaults(*own),
            None => catalog.rate_limits(entry),
        };
        Some((entry.name.clone(), bounds.capped(rates)))
    };
    catalog.entries().filter_map(limits).collect()
}

fn enforced(observed: &Cluster, entry: &Keyspace) -> Rates {
    if observed.enforces_rate_limits() { observed.catalog.rate_limits(entry) } else { Rates::NONE }
}

/// Whether all nodes enforce the limits that a keyspace is to have.
pub fn are_in_force(observed: &Cluster, entry: &Keyspace) -> bool {
    observed.rate_limits.get(&entry.name).is_none_or(|wanted| *wanted == enforced(observed, entry))
}

/// The limits that all nodes enforce, if there are any.
pub fn status(observed: &Cluster, entry: &Keyspace) -> Option<KeyspaceRateLimits> {
    let rates = enforced(observed, entry);
    let mut shown = KeyspaceRateLimits::default();
    shown.operations_per_second = (rates.operations > 0).then_some(rates.operations);
    shown.bytes_per_second = (rates.bytes > 0).then(|| Quantity(quantity::of_bytes(rates.bytes)));
    (rates != Rates::NONE).then_some(shown)
}
