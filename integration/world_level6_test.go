package integration

import "strings"

// level6 adds the data that only a cluster of level 6 stores: the largest secret that the default limits allow, a
// ciphertext of more than 64 KiB, and a session whose role chain has passed through another account.
func (w *world) level6() {
	w.do("root", "POST /v1/secrets/files%2Flargest/value", `{"value":%s}`,
		[]byte(`{"is":"`+strings.Repeat("x", 512<<10-len(`{"is":""}`))+`"}`))

	key := w.key(`{"description":"large plaintexts"}`)
	large := w.do("root", "POST /v1/keys/"+key+"/encrypt", `{"plaintext":%s}`, make([]byte, 65<<10))
	w.ask("root", "POST /v1/decrypt", `{"ciphertext":%s}`, large.at("ciphertext"))

	w.roleChain()
	w.askAnew("keys", "users", "roles", "secrets", "secrets/files%2Flargest/value")
}

// roleChain makes a session that leaves the world's account, and returns to it through a role of another account.
func (w *world) roleChain() {
	const mayAssume = `{"Version":"2012-10-17",` +
		`"Statement":[{"Effect":"Allow","Action":"sts:AssumeRole","Resource":"*"}]}`
	partner := w.do("operator", "POST /v1/accounts", `{"name":"partner"}`)
	w.Callers["partner"] = basic(partner.at("access_key_id"), partner.at("secret_access_key"))
	w.user("traveler", mayAssume)

	as, trusted := "traveler", w.arn("user/traveler")
	for _, owner := range []string{"partner", "root"} {
		role := w.do(owner, "POST /v1/roles", `{"name":"hop","assume_role_policy_document":%s}`,
			trusting("sts:AssumeRole", `{"AWS":"`+trusted+`"}`)).at("role.arn")
		w.do(owner, "POST /v1/roles/hop/put-role-policy?wait=all", `{"policy_name":"go","policy_document":%s}`,
			mayAssume)
		session := w.do(as, "POST /v1/assume-role", `{"role_arn":%s,"role_session_name":"chain"}`, role)
		as, trusted = "a chained session at "+owner, role
		w.Callers[as] = bearer(session.at("session_token"))
	}
	w.ask(as, "GET /v1/caller-identity", "")
}
