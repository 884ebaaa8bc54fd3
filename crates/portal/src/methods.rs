//! Selects the methods that the portal serves.

use std::collections::BTreeMap;

use hyper::http::uri::PathAndQuery;
use prost_reflect::MethodDescriptor;
use roadstead_wire::identity::Role;
use roadstead_wire::json::{grpc_path, methods};

/// The roles that a token can have.
pub(crate) const TOKEN_ROLES: [Role; 3] = [Role::Client, Role::Viewer, Role::Operator];

/// A method that the portal serves.
pub(crate) struct Method {
    pub(crate) descriptor: MethodDescriptor,
    /// The path in gRPC.
    pub(crate) path: PathAndQuery,
    /// The roles of the tokens that may call the method.
    pub(crate) roles: Vec<Role>,
}

/// The served methods by their names, such as `PlaceTenant`.
pub(crate) type Methods = BTreeMap<String, Method>;

/// All methods that a token's role may call, except those with a stream of requests.
pub(crate) fn served(allows: fn(Role, &str) -> bool) -> Methods {
    let select = |descriptor: MethodDescriptor| {
        let path = grpc_path(&descriptor);
        let roles: Vec<Role> = TOKEN_ROLES.into_iter().filter(|role| allows(*role, path.as_str().trim_start_matches('/'))).collect();
        (!roles.is_empty() && !descriptor.is_client_streaming()).then(|| (descriptor.name().to_owned(), Method { descriptor, path, roles }))
    };
    methods().filter_map(select).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn no_two_services_have_a_method_of_the_same_name() {
        let mut names = BTreeSet::new();
        for method in methods() {
            assert!(
                names.insert(method.name().to_owned()),
                "{} needs another name: the portal's paths name no service",
                method.full_name()
            );
        }
    }
}
