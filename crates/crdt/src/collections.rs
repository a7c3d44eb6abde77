//! Private containers that several data types share.

pub(crate) mod lazy;
pub(crate) mod small_map;
pub(crate) mod sorted_map;
pub(crate) mod text;
pub(crate) mod tight;
