package released

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// TestTextsStay checks that the record of what a release stored never changes.
func TestTextsStay(t *testing.T) {
	textsStay(t, "release1", "3f426c153662f444e7e060a67733a14d6d75cf60a29c00aa982f53e4299266eb")
	textsStay(t, "release2", "83ba285d52be8866a6b167b448a845d53d254a633f4366c7e24a02d5f789cda5")
	textsStay(t, "release3", "8d3aec99a90449c8f46fc1f106a81c078e218d6309169848a9589c01fc96db4b")
	textsStay(t, "release4", "86024e7d15c36318fc8a16fd49eb48a1af16781126f23b38b4936bb6b9cd4de4")
	textsStay(t, "release5", "d9335ce5f2ee268e3bdfb59265818b9ed86a712d7ab59a60dc6c71408b1a7170")
	textsStay(t, "release6", "2176375761eb1a82d7cac972fea3e092cedd295a460df37bcadace4abae8ef12")
	textsStay(t, "release7", "49707305f4b6a6773c0eb601569fdfc8e670ac9c98b3711488423eb6e6cd9b35")
	textsStay(t, "release8", "9b4ac522c1bacf954cb5dc5b2b612666e5c676cabf7d4cdb9625a31ee143d1ab")
	textsStay(t, "release9", "fab92bce231be23b06a412b305621964b5930db1ddfe1ff4151f239399912840")
}

func textsStay(t *testing.T, release, digest string) {
	t.Helper()
	files, err := filepath.Glob(release + "/audit.txt")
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
