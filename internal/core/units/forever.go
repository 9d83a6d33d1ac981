package units

import "github.com/lsnode/lsnode/archive/policy"

// Forever is the period that stands for no limit: a century. Unlike a special value, it compares as the longest period,
// and adding it to a time does not overflow.
const Forever = policy.Forever
