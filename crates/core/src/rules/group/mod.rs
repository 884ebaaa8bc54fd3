//! Which tenants form a [group](crate::model::group), whether a cluster takes the group, and whether its members are apart.

mod members;
mod trial;
mod split;
mod restores;

pub(crate) use members::{
    as_one_tenant, groups_of, left_by_companions, may_have_companions, moved_with, other_names, possible_members, refusal_beside_moves,
};
pub(crate) use restores::{RestoredGroups, with_room_for};
pub(crate) use split::{left_behind, ties, whereabouts};
pub(crate) use trial::Trial;
