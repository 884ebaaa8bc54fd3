//! Asks the API server what the agent may do.

use k8s_openapi::api::authorization::v1::{ResourceAttributes, SelfSubjectAccessReview, SelfSubjectAccessReviewSpec};
use kube::api::PostParams;
use kube::{Api, Client};

use crate::interpreter::Failed;
use crate::kube::requests::call;

pub(crate) async fn is_allowed(client: &Client, request: ResourceAttributes) -> Result<bool, Failed> {
    let spec = SelfSubjectAccessReviewSpec { resource_attributes: Some(request), ..Default::default() };
    let (reviews, review) = (Api::all(client.clone()), SelfSubjectAccessReview { spec, ..Default::default() });
    let answer = call("SelfSubjectAccessReview", reviews.create(&PostParams::default(), &review)).await?;
    Ok(answer.status.is_some_and(|status| status.allowed))
}
