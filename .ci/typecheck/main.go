// Command typecheck checks packages for other systems, at a fraction of the cost of compiling them:
//
//	go run ./.ci/typecheck [-tests] PACKAGE OS/ARCH...
package main

import (
	"flag"
	"fmt"
	"log"
	"os"
	"strings"

	"golang.org/x/tools/go/packages"
)

func main() {
	log.SetFlags(0)
	tests := flag.Bool("tests", false, "also check the tests")
	flag.Parse()
	if flag.NArg() < 2 {
		log.Fatal("usage: typecheck [-tests] PACKAGE OS/ARCH...")
	}

	for _, system := range flag.Args()[1:] {
		goos, arch, _ := strings.Cut(system, "/")
		loaded, err := packages.Load(&packages.Config{
			// Without NeedSyntax, the types would come from the compiler, or the bodies of functions would be skipped.
			Mode:  packages.NeedTypes | packages.NeedSyntax | packages.NeedDeps | packages.NeedImports,
			Env:   append(os.Environ(), "GOOS="+goos, "GOARCH="+arch, "CGO_ENABLED=0"),
			Tests: *tests,
		}, flag.Arg(0))
		if err != nil {
			log.Fatalf("%s: %v", system, err)
		}
		if n := packages.PrintErrors(loaded); n > 0 {
			log.Fatalf("%s: %d errors", system, n)
		}
		fmt.Println(system, "ok")
	}
}
