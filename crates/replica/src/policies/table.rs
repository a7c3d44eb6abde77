//! Tables with two-part keys.
