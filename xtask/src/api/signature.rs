//! Signatures as text, without the parts that a compatible change may alter.
//!
//! Names of parameters and lifetimes are left out. A type keeps only the last segment of its path,
//! so moving or importing it changes nothing.

use syn::{
    Attribute, Fields, FnArg, GenericArgument, Path, PathArguments, ReturnType, Signature, Type,
    TypeParamBound,
};

/// Returns the parameter and result types of a function, as in `(&self, &str) -> bool`.
pub(super) fn function(signature: &Signature) -> String {
    let parameters = signature.inputs.iter().map(|input| match input {
        FnArg::Typed(parameter) => type_name(&parameter.ty),
        FnArg::Receiver(receiver) => receiver_name(receiver).to_owned(),
    });
    let suffix = if signature.asyncness.is_some() { " async" } else { "" };
    format!("({}){}{suffix}", list(parameters), result(&signature.output))
}

fn receiver_name(receiver: &syn::Receiver) -> &'static str {
    match receiver.kind {
        syn::ReceiverKind::Reference(_, _, Some(_)) => "&mut self",
        syn::ReceiverKind::Reference(..) => "&self",
        _ => "self",
    }
}

/// Returns the fields of an enum's variant.
pub(super) fn variant_fields(variant: &syn::Variant) -> String {
    if matches!(variant.fields, Fields::Unit) || is_non_exhaustive(&variant.attrs) {
        return String::new();
    }
    format!("({})", list(variant.fields.iter().map(field)))
}

pub(super) fn field(field: &syn::Field) -> String {
    let name = field.ident.as_ref().map(|name| format!("{name}: ")).unwrap_or_default();
    name + &type_name(&field.ty)
}

pub(super) fn is_non_exhaustive(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| attribute.path().is_ident("non_exhaustive"))
}

pub(super) fn is_doc_hidden(attributes: &[Attribute]) -> bool {
    let mut lists = attributes.iter().filter_map(|attribute| attribute.meta.require_list().ok());
    lists.any(|list| list.path.is_ident("doc") && list.tokens.to_string() == "hidden")
}

fn type_name(ty: &Type) -> String {
    match ty {
        Type::Path(ty) => path_name(&ty.path),
        Type::Reference(ty) if ty.mutability.is_some() => format!("&mut {}", type_name(&ty.elem)),
        Type::Reference(ty) => format!("&{}", type_name(&ty.elem)),
        Type::Slice(ty) => format!("[{}]", type_name(&ty.elem)),
        Type::Array(ty) => format!("[{}; _]", type_name(&ty.elem)),
        Type::Tuple(ty) => format!("({})", list(ty.elems.iter().map(type_name))),
        Type::Paren(ty) => type_name(&ty.elem),
        Type::ImplTrait(ty) => format!("impl {}", bounds(ty.bounds.iter())),
        Type::TraitObject(ty) => format!("dyn {}", bounds(ty.bounds.iter())),
        _ => "_".to_owned(),
    }
}

fn path_name(path: &Path) -> String {
    let Some(last) = path.segments.last() else { return String::new() };
    let arguments = match &last.arguments {
        PathArguments::AngleBracketed(generics) => {
            list(generics.args.iter().filter_map(|argument| match argument {
                GenericArgument::Type(ty) => Some(type_name(ty)),
                GenericArgument::AssocType(binding) => Some(type_name(&binding.ty)),
                _ => None,
            }))
        }
        _ => String::new(),
    };
    if arguments.is_empty() {
        last.ident.to_string()
    } else {
        format!("{}<{arguments}>", last.ident)
    }
}

fn bounds<'a>(bounds: impl Iterator<Item = &'a TypeParamBound>) -> String {
    let traits = bounds.filter_map(|bound| match bound {
        TypeParamBound::Trait(bound) => Some(path_name(&bound.path)),
        _ => None,
    });
    traits.collect::<Vec<_>>().join(" + ")
}

fn result(output: &ReturnType) -> String {
    match output {
        ReturnType::Default => String::new(),
        ReturnType::Type(_, ty) => format!(" -> {}", type_name(ty)),
    }
}

fn list(items: impl Iterator<Item = String>) -> String {
    items.collect::<Vec<_>>().join(", ")
}
