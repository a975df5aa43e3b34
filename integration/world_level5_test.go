package integration

import "strings"

// level5 adds the data that only a cluster of level 5 stores: suspensions and claim tags.
func (w *world) level5() {
	for _, name := range []string{"suspended", "resumed"} {
		w.user(name, "")
		session := "an earlier session of " + name
		w.Callers[session] = bearer(w.do(name, "POST /v1/get-session-token", `{}`).at("session_token"))
		w.do("root", "POST /v1/suspend-access?wait=all", `{"name":%s}`, name)
	}
	w.do("root", "POST /v1/resume-access?wait=all", `{"name":"resumed"}`)
	for _, who := range []string{"suspended", "resumed", "an earlier session of resumed"} {
		w.ask(who, "GET /v1/caller-identity", "")
	}

	provider := w.arn("oidc-provider/" + strings.TrimPrefix(w.issuer.URL(), "https://"))
	w.do("root", "POST /v1/roles", `{"name":"workload","claim_tags":{"job":"job_id"},"assume_role_policy_document":%s}`,
		trusting("sts:AssumeRoleWithWebIdentity", `{"Federated":"`+provider+`"}`))
	w.do("root", "GET /v1/roles/workload", "").at("role.claim_tags.job")
	w.do("root", "POST /v1/suspend-access?wait=all", `{"name":"left","issuer":%s}`, w.issuer.URL())
	for _, subject := range []string{"left", "stayed"} {
		w.ask("nobody", "POST /v1/assume-role-with-web-identity",
			`{"role_arn":%s,"role_session_name":"job","web_identity_token":%s}`, w.arn("role/workload"),
			w.issuer.Token(map[string]any{"sub": subject, "aud": "lockstep", "job_id": "billing"}))
	}
	w.askAnew("users", "roles", "roles/workload", "suspensions")
}
