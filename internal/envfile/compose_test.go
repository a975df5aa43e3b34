package envfile

import (
	"slices"
	"testing"
)

func TestDollarSignsThatComposeReadsDifferently(t *testing.T) {
	for want, values := range map[[2]bool][]string{ // whether there is a warning without and with expansion
		{true, true}: {`$$2b$$10$$abc`, `"pa$$word"`, `a$$`, `pa$word`, `"$_"`, `$HOME`, `${1`, `${}`, `\$A`, `\${A}`,
			`"\\$b"`, `${A:-{b}}`, `"${A:-\n}"`, `$$2b$10$abc`, `$2b$10$abc $b`, `\$2b\$10\$abc`, `$1$b`, `$b$c$d`},
		{true, false}: {`$A`, `"${A}b"`, `${B:-c}`, `"\$$A"`, `$2b$10$abc${A}`},
		{false, true}: {`\$`, `a\$1`},
		{false, false}: {`$`, `5$ or $5`, `$(a)`, `$ä`, `'$$ $b ${A}'`, `"\$\$ \$b \${A}"`, `a # $$`,
			`$2b$10$abc`, `"$2y$12$ABC.d/e"`, `ann:$apr1$salt$abc,bob:$6$rounds=5000$salt$abc`, `$y$j9T$salt$abc`,
			`$argon2id$v=19$m=65536,t=3,p=4$c2FsdA$a+b`, `pbkdf2_sha256$600000$salt$abc=`, `scrypt:32768:8:1$salt$abc`,
			`SCRAM-SHA-256$4096:c2FsdA==$abc=:def=`, `$P$Babcdefghijklmnopqrstuvwxyz0123`},
	} {
		for _, value := range values {
			for i, expand := range []bool{false, true} {
				f, err := Read([]byte("A=a\nV="+value), expand)
				warned := slices.Concat(f.Unexpanded, f.UnlikeCompose)
				if err != nil || len(warned) > 1 || slices.Contains(warned, "V") != want[i] {
					t.Errorf("%s, expand %v: got warnings %q, %v; want one: %v", value, expand, warned, err, want[i])
				}
			}
		}
	}
}
