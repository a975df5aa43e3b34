package seal

import (
	"testing"

	"github.com/lockstep-kms/lockstep/kms"
)

func TestOpenWithShares(t *testing.T) {
	c, shares, barrier, err := Initialize(Params{Shares: 5, Threshold: 3, AllowUnlocked: true})
	if err != nil {
		t.Fatal(err)
	}
	defer barrier.Wipe()
	_, others, other, err := Initialize(Params{Shares: 5, Threshold: 3, AllowUnlocked: true})
	if err != nil {
		t.Fatal(err)
	}
	other.Wipe()
	text := func(numbers ...int) (out []string) {
		for _, n := range numbers {
			out = append(out, string(shares[n-1]))
		}
		return out
	}
	for name, tt := range map[string]struct {
		shares []string
		code   kms.Code // "" means success
	}{
		"a threshold":     {text(5, 1, 3), ""},
		"all":             {text(1, 2, 3, 4, 5), ""},
		"too few":         {text(2, 4), kms.CodeValidation},
		"none":            {nil, kms.CodeValidation},
		"one twice":       {text(1, 2, 2), kms.CodeShareDuplicate},
		"one too many":    {append(text(1, 2, 3), "no share"), kms.CodeInvalidShare},
		"another cluster": {append(text(1, 2), string(others[2])), kms.CodeShareOtherCluster},
	} {
		t.Run(name, func(t *testing.T) {
			b, err := c.Open(tt.shares, true)
			if kms.CodeOf(err) != tt.code {
				t.Fatalf("%v, want code %q", err, tt.code)
			}
			if err != nil {
				return
			}
			defer b.Wipe()
			body, _, err := barrier.Seal(3, "id", 7, []byte("plain"))
			if err != nil {
				t.Fatal(err)
			}
			if plain, err := b.Open(3, "id", 7, body); err != nil || string(plain) != "plain" {
				t.Fatalf("%q, %v", plain, err)
			}
		})
	}
}
