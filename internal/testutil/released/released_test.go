package released

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// TestTextsStay checks that the recorded texts of a release never change. Corrections go in corrected.txt.
func TestTextsStay(t *testing.T) {
	textsStay(t, "release1", "397d75ed2e55db3447a826a90c907bf7eb33ddc43331f66a67e943301064253d")
	textsStay(t, "release2", "d87fe2353202de986a0de998cb2c52c405d52b8ef243a856aee01a25822aecb6")
	textsStay(t, "release3", "428e3508f95df08a137de00074912352813ad409bb8481fd28f91e450362a8b3")
	textsStay(t, "release4", "120fd1efda79caaa8884dc926067bada4c2ea3f6619b33df6e5eeec9d1710f4d")
	textsStay(t, "release5", "5f166b5d936d53bf5f167fd1ecdab9b39d0b7c44aa46d18bca2f8867e46708a9")
	textsStay(t, "release6", "dbf8bf0206d970dc8dfca4da91d01a72dc9bfebec0f3d8462694fdc03cfdf4b9")
	textsStay(t, "release7", "59bfc18a4a0b3a07c07c3685f434af96246038232543205c4ddf542a2998ae6e")
	textsStay(t, "release8", "6b11899ca7ad1b65ffada39821b86e4fdaac2593c235a247dee35d41f91c9939")
}

func textsStay(t *testing.T, release, digest string) {
	t.Helper()
	files, err := filepath.Glob(release + "/*.txt")
	if err != nil {
		t.Fatal(err)
	}
	all := sha256.New()
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(all, "%s %x\n", file, sha256.Sum256(text))
	}
	if got := fmt.Sprintf("%x", all.Sum(nil)); got != digest {
		t.Errorf("the texts in %s are not those of the release: take them from the history again (%s)", release, got)
	}
}

func TestBroken(t *testing.T) {
	then := []string{"GET /a", "GET /a has: x y", "GET /a needs: x y", "x is from: 1 to 10", "y is from: 0 to any", "x is 1: yes"}
	for name, c := range map[string]struct {
		now    []string
		broken int
	}{
		"the same":     {then, 0},
		"more":         {append([]string{"GET /b"}, then...), 0},
		"wider":        {[]string{"GET /a", "GET /a has: x y z", "GET /a needs: x", "x is from: 0 to any", "y is from: 0 to any", "x is 1: yes"}, 0},
		"needs none":   {[]string{"GET /a", "GET /a has: y x", "GET /a needs: -", "x is from: 1 to 11", "y is from: 0 to any", "x is 1: yes"}, 0},
		"one is gone":  {then[1:], 1},
		"all narrower": {[]string{"GET /a", "GET /a has: x z", "GET /a needs: z", "x is from: 2 to 10", "y is from: 0 to 9", "x is 1: no"}, 5},
		"nothing":      {nil, 6},
	} {
		if got := BrokenPromises(then, c.now); len(got) != c.broken {
			t.Errorf("%s: %q", name, got)
		}
	}
	if got := BrokenPromises([]string{Range("x", 1, 10)}, []string{Range("x", 1, 9)}); len(got) != 1 {
		t.Errorf("a lower upper bound: %q", got)
	}
}
