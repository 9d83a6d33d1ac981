package state

import (
	"math/bits"
	"testing"
)

// The function Caught computes how many voters must be up to date so that every majority includes at least one
// of them. The test verifies the result by brute force for up to seven voters.
func TestCaughtMeetsEveryMajority(t *testing.T) {
	for voters := 1; voters <= 7; voters++ {
		for witnesses := 0; witnesses < voters; witnesses++ {
			keepers := uint(1)<<(voters-witnesses) - 1
			need := Caught(voters, witnesses)
			missed := func(caught int) bool {
				for holders := range uint(1) << voters {
					if holders&^keepers != 0 || bits.OnesCount(holders) != caught {
						continue
					}
					for electing := range uint(1) << voters {
						if bits.OnesCount(electing) == voters/2+1 && electing&holders == 0 {
							return true
						}
					}
				}
				return false
			}
			if missed(need) {
				t.Errorf("%d voters, %d witnesses: a majority may have none of %d", voters, witnesses, need)
			}
			if enough := !missed(need - 1); witnesses > 0 && need <= voters-witnesses && enough {
				t.Errorf("%d voters, %d witnesses: %d are more than needed", voters, witnesses, need)
			}
		}
	}
}
