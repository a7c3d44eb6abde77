//! The merge of last-writer-wins replicas that remove their tombstones by age.

use proptest::collection::vec;
use proptest::prelude::*;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16 * ProptestConfig::default().cases))]

    #[test]
    fn replicas_that_forget_converge_and_bring_back_no_replaced_value(steps in vec(any::<u8>(), 0..600)) {
        crdt_model::forgetting(&steps);
    }
}
