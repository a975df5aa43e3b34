package config

import (
	"strings"
	"testing"
)

// Each value alone has exactly one problem, or none, so that no other check can stand in for the one that is meant.
func TestEachBoundOfASettingHoldsByItself(t *testing.T) {
	path := writeConfig(t, goodConfig)
	for flag, values := range map[string]struct{ good, bad string }{
		"partition":                           {"aws-cn", "AWS"},
		"operator-account-id":                 {"123456789012", "12345678901"},
		"regions":                             {"eu-west-1", "europe eu-west-1,eu-west-1"},
		"init-token":                          {"0123456789abcdef", "0123456789abcde"},
		"metrics-token":                       {"0123456789abcdef", "0123456789abcde"},
		"metrics-keys":                        {"0 1000", "-1 1001"},
		"stop-delay":                          {"0s 5m", "-1s 301s"},
		"level-soak":                          {"1s", "999ms"},
		"api-addr":                            {"http://a:1 https://a", "https://% https: ftp://a https://a/b"},
		"peer-addr":                           {"a:1", "a ä:1"},
		"peers":                               {"node-0=a:1,b=b:1", "node-0=a:1,b=a:1 node-0=a:1,B=b:1 node-0=a:1,b=b"},
		"vault-listen":                        {":8400", "127.0.0.1:8200"},
		"kmip-listen":                         {":5696", "here 127.0.0.1:8200"},
		"trusted-proxies":                     {"10.0.0.1 10.0.0.0/8", "proxy ::ffff:10.0.0.0/104"},
		"limits-max-body-bytes":               {"16384", "16383"},
		"limits-max-concurrent":               {"1", "0"},
		"limits-max-keys-per-account":         {"0 1", "-1"},
		"limits-max-secret-bytes-per-account": {"1 1125899906842624", "0 1125899906842625"},
		"limits-max-plaintext-bytes":          {"0 4096 524288", "-1 4095 524289"},
		"limits-requests-per-second":          {"0", "-1"},
		"limits-requests-burst":               {"0", "-1"},
		"raft-heartbeat-timeout":              {"50ms", "49ms"},
		"raft-election-timeout":               {"1m", "50ms"},
		"raft-commit-timeout":                 {"1ms", "999us"},
		"raft-snapshot-interval":              {"0s 5ms", "4ms"},
		"raft-checkpoint-interval":            {"0s", "-1s"},
		"raft-snapshot-bytes":                 {"0", "-1"},
		"raft-trailing-bytes":                 {"0 4194304", "4194303"},
		"audit-timeout":                       {"10ms 1m", "9ms 61s"},
		"audit-require":                       {"1", "0 2"},
		"audit-max-size":                      {"0 1048576", "1048575"},
		"audit-max-age":                       {"0s 1m", "59s"},
		"audit-retain":                        {"0s 1h", "59m"},
		"audit-retain-size":                   {"0 1099511627776", "1048576"},
	} {
		for value := range strings.FieldsSeq(values.good) {
			if _, err := Load(path, noEnv, map[string]string{flag: value}); err != nil {
				t.Errorf("--%s %s: %v", flag, value, err)
			}
		}
		for value := range strings.FieldsSeq(values.bad) {
			_, err := Load(path, noEnv, map[string]string{flag: value})
			group, _, _ := strings.Cut(flag, "-")
			wantOneProblem(t, "--"+flag+" "+value, err, group)
		}
	}
}

func wantOneProblem(t *testing.T, what string, err error, begins string) {
	t.Helper()
	if err == nil || !strings.HasPrefix(err.Error(), begins) || strings.Contains(err.Error(), "\n") {
		t.Errorf("%s: want one problem with %s, got: %v", what, begins, err)
	}
}

func TestAMissingSettingIsTheOnlyProblem(t *testing.T) {
	// Without data_dir, relative audit files must not count as inside it.
	flags := map[string]string{"audit-file": "audit.jsonl"}
	for missing, setting := range map[string]string{
		"data_dir: /var/lib/lockstep": "data_dir",
		"ca_file: ca.pem, ":           "peer_tls",
		"cert_file: c.pem, ":          "peer_tls",
		", key_file: k.pem":           "peer_tls",
		"cert_file: a.pem, ":          "api_tls",
		", key_file: ak.pem":          "api_tls",
	} {
		_, err := Load(writeConfig(t, strings.Replace(goodConfig, missing, "", 1)), noEnv, flags)
		wantOneProblem(t, "without "+missing, err, setting)
	}
}
