package integration

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-kms/lockstep/integration/testcluster"
	"github.com/lockstep-kms/lockstep/kms"
	st "github.com/lockstep-kms/lockstep/service/servicetest"
)

func TestTenantRootAccessKey(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 1})
	h := &holders{t: t, c: c}
	h.done("account create --id 111122223333", "", "")
	const replace = "operator root-access-key --tenant "
	shares := strings.Join(c.Shares[:3], "\n")
	h.refused(replace+"shop", shares, "12 digits")
	h.refused(replace+"999999999999", shares, "does not exist")
	h.done(replace+"111122223333 --collect", c.Shares[0], "111122223333")
	h.refused("operator root-access-key --collect", c.Shares[1], "different parameters")
	h.collect(replace+"111122223333", c.Shares[1:3], "SECRET ACCESS KEY")
	h.done("account list", "", "111122223333") // The operator's key still works.
}

func TestDoctorShowsApprovals(t *testing.T) {
	t.Parallel()
	c := testcluster.Start(t, testcluster.Options{Nodes: 1})
	h := &holders{t: t, c: c}
	await := func(line, text string) {
		c.Eventually(90*time.Second, line+" prints "+text, func(context.Context) error {
			if _, all, _ := h.run(line, ""); !strings.Contains(all, text) {
				return fmt.Errorf("got %s", all)
			}
			return nil
		})
	}
	await("doctor --production", "Recommended:\n- approvals are off")
	if _, all, _ := h.run("doctor", ""); strings.Contains(all, "approval") {
		t.Errorf("doctor mentions approvals while they are off: %s", all)
	}
	q := st.EnableApprovalsRequest()
	for _, share := range c.Shares[:3] {
		q.KeyShares = append(q.KeyShares, kms.SensitiveString(share))
	}
	_, err := c.Client().EnableApprovals(t.Context(), q)
	check(t, err)
	h.done("key create --alias old", "", "")
	h.done("key schedule-deletion alias/old", "", "held until approved")
	h.done("secret put kv/db a=b", "", "")
	h.refused("secret destroy-all kv/db --yes", "", "needs approval")
	await("doctor", "! waiting for approval: 1 request, 1 held deletion")
	await("operator report", "! waiting for approval: 1 request, 1 held deletion")
}
