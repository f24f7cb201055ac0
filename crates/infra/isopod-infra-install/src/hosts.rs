//! The two public registries, which serve different builds under the same names.
//!
//! An address that names no host means Terraform's registry to Terraform, and OpenTofu's here.
//! Earlier releases wrote OpenTofu's host for both. Files from either source have to keep working.

use isopod_infra_model::ProviderSource;

/// Returns the provider of the same name in the other public registry.
pub fn counterpart(source: &ProviderSource) -> Option<ProviderSource> {
    let [host, namespace, name] = source.parts();
    let other = match host {
        ProviderSource::DEFAULT_HOST => ProviderSource::ALTERNATE_HOST,
        ProviderSource::ALTERNATE_HOST => ProviderSource::DEFAULT_HOST,
        _ => return None,
    };
    ProviderSource::parse(&format!("{other}/{namespace}/{name}"))
}

/// Returns the provider that manages an object which was stored with the provider `stored`.
pub fn current_source(
    stored: &ProviderSource,
    is_required: impl Fn(&ProviderSource) -> bool,
) -> ProviderSource {
    let other = counterpart(stored).filter(|other| {
        !is_required(stored)
            && (is_required(other) || other.parts()[0] == ProviderSource::DEFAULT_HOST)
    });
    other.unwrap_or_else(|| stored.clone())
}
