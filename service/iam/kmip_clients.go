package iam

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"math"
	"slices"
	"strings"

	"github.com/lockstep-kms/lockstep/auth"
	"github.com/lockstep-kms/lockstep/fsm"
	"github.com/lockstep-kms/lockstep/internal/limits"
	"github.com/lockstep-kms/lockstep/internal/text"
	"github.com/lockstep-kms/lockstep/kms"
	"github.com/lockstep-kms/lockstep/service/gate"
	"github.com/lockstep-kms/lockstep/service/paging"
)

const (
	kmipPath   = "/kmip/"
	kmipPolicy = "kmip" // the name of a client's inline policy
)

func (d Doors) kmipClientHandlers(all map[*kms.Operation]*gate.Handler) {
	replay := gate.Replay(func(r *gate.Request, rs *gate.Records) (*kms.Identity, error) {
		if _, err := findIdentity(r, user, gate.FieldOf[string](r.Call.Request, "Name")); err != nil {
			return nil, err
		}
		i, err := gate.Record[kms.Identity](rs, fsm.KindIdentity)
		if err != nil {
			return nil, err
		}
		return i, allowKMIPScope(r, i)
	}, kmipClientEntry)
	all[kms.OpCreateKMIPClient] = gate.Write(nil, createKMIPClient, replay)
	all[kms.OpRenewKMIPClient] = gate.Write(nil, renewKMIPClient, replay)
	all[kms.OpRevokeKMIPClient] = gate.Write(nil, revokeKMIPClient, replay)
	all[kms.OpListKMIPClients] = gate.Read(nil, d.listKMIPClients)
}

func kmipClientEntry(r *gate.Request, i *kms.Identity) *kms.KMIPClientEntry {
	return &kms.KMIPClientEntry{Name: i.Name, ARN: i.ARN(r.Partition), Scope: i.KMIP.Scope, Suspended: i.Disabled,
		Certificates: paging.Each(i.KMIP.Certificates, func(c kms.PinnedCertificate) kms.KMIPCertificateEntry {
			return kms.KMIPCertificateEntry{SHA256: hex.EncodeToString(c.SHA256[:]), ExpiresAt: kms.Time(c.Expires)}
		})}
}

// allowKMIPScope authorizes the operation on a client's scope, because whoever gets a certificate reads its objects.
func allowKMIPScope(r *gate.Request, i *kms.Identity) error {
	if i.KMIP == nil {
		return kms.Errorf(kms.CodeNotFound, "The user %s is not a KMIP client.", i.Name)
	}
	return allowIdentity(r, kms.ObjectARN(r.Partition, r.Scope.Account, i.KMIP.Scope, ""), gate.Facts{})
}

func kmipDocument(r *gate.Request, scope string) string {
	statement := map[string]any{"Effect": "Allow", "Resource": kms.ObjectARN(r.Partition, r.Scope.Account, scope, "*"),
		"Action": paging.Each(kms.KMIPOperations, func(op *kms.Operation) string { return op.Action })}
	// Encoding strings cannot fail.
	document, _ := json.MarshalIndent(map[string]any{"Version": "2012-10-17", "Statement": []any{statement}}, "", "  ")
	return string(document)
}

// pin adds a certificate to a client.
func pin(r *gate.Request, i *kms.Identity, certificate string) error {
	var certs []*x509.Certificate
	blocks, err := text.PEM([]byte(certificate))
	if err == nil {
		certs, err = text.Certificates(blocks)
	}
	if err != nil || len(certs) != 1 {
		return kms.Errorf(kms.CodeValidation, "Provide one certificate in PEM format, without its private key.")
	}
	pinned := kms.PinnedCertificate{SHA256: sha256.Sum256(certs[0].Raw), Added: r.LogNow(),
		Expires: certs[0].NotAfter.UnixMilli(), CreatedBy: creatorOf(r)}
	r.Note("sha256", hex.EncodeToString(pinned.SHA256[:]))
	if err := checkKMIPSubject(r, i, certs[0]); err != nil {
		return err
	}
	switch {
	case pinned.Expires <= pinned.Added:
		return kms.Errorf(kms.CodeValidation, "The certificate has expired.")
	case slices.ContainsFunc(i.KMIP.Certificates, pinned.Is):
		return nil
	case len(i.KMIP.Certificates) >= limits.KMIPCertificates.Max:
		return limits.KMIPCertificates.Errorf("The client has %d certificates, which is the limit. To keep only the "+
			"certificate in use, run "+
			"'lockstep kmip client revoke %s --keep CERTIFICATE'.", limits.KMIPCertificates.Max, i.Name)
	}
	i.KMIP.Certificates = append(slices.Clip(i.KMIP.Certificates), pinned)
	return nil
}

// checkKMIPSubject checks that the certificate will identify this client and no other. See auth.KMIPSubject.
func checkKMIPSubject(r *gate.Request, i *kms.Identity, cert *x509.Certificate) error {
	switch account, name := auth.KMIPSubject(cert); {
	case account == r.Scope.Account && strings.EqualFold(name, i.Name):
		return nil
	case account != "" || !r.Principal.Operator:
		return kms.Errorf(kms.CodeValidation, "The certificate's subject must be CN=%s,O=%s.", i.Name, r.Scope.Account)
	}
	sum := sha256.Sum256(cert.Raw)
	for _, other := range r.View.Identities(r.Scope.Account, kms.TypeUser, "", math.MaxInt) {
		if other.KMIP.Accepts(sum) && !strings.EqualFold(other.Name, i.Name) {
			return kms.Errorf(kms.CodeValidation, "Another client has the certificate %.6x: see "+
				"'lockstep kmip client list'.", sum)
		}
	}
	return nil
}

// rememberRevoked adds those of a client's former certificates that it has lost to its revoked ones.
func rememberRevoked(c *kms.KMIPClient, former []kms.PinnedCertificate) {
	all := slices.DeleteFunc(slices.Clone(c.Revoked), (&kms.KMIPClient{Certificates: former}).Accepts)
	for _, one := range former {
		if !c.Accepts(one.SHA256) {
			all = append(all, one.SHA256)
		}
	}
	c.Revoked = all[max(0, len(all)-limits.KMIPCertificates.Max):]
}

func createKMIPClient(r *gate.Request, q *kms.CreateKMIPClientRequest) (*gate.Change, error) {
	i := &kms.Identity{Name: q.Name, Path: kmipPath, KMIP: &kms.KMIPClient{Scope: q.Scope},
		Inline: map[string]string{kmipPolicy: kmipDocument(r, q.Scope)}}
	if err := allowKMIPScope(r, i); err != nil {
		return nil, err
	}
	if err := pin(r, i, q.Certificate); err != nil {
		return nil, err
	}
	c, err := newIdentity(r, user, i)
	if kms.CodeOf(err) == kms.CodeAlreadyExists {
		return nil, kms.Errorf(kms.CodeAlreadyExists, "A user with name %s already exists. Choose another name, or "+
			"issue new files for an existing client with 'lockstep kmip client renew'.", i.Name)
	}
	if err != nil {
		return nil, err
	}
	c.Answer = kmipClientEntry(r, i)
	return c, nil
}

func editKMIPClient(r *gate.Request, name, event string, edit func(*kms.Identity) error) (*gate.Change, error) {
	return editIdentity(r, user, name, event, func(c *gate.Change, i *kms.Identity) error {
		if err := allowKMIPScope(r, i); err != nil {
			return err
		}
		i.KMIP = new(*i.KMIP)
		err := edit(i)
		c.Answer = kmipClientEntry(r, i)
		return err
	})
}

func renewKMIPClient(r *gate.Request, q *kms.RenewKMIPClientRequest) (*gate.Change, error) {
	return editKMIPClient(r, q.Name, "user.certificate_added", func(i *kms.Identity) error {
		return pin(r, i, q.Certificate)
	})
}

func revokeKMIPClient(r *gate.Request, q *kms.RevokeKMIPClientRequest) (*gate.Change, error) {
	return editKMIPClient(r, q.Name, "user.certificates_revoked", func(i *kms.Identity) error {
		former := i.KMIP.Certificates
		i.KMIP.Certificates = slices.DeleteFunc(slices.Clone(former), func(c kms.PinnedCertificate) bool {
			return q.Keep == "" || !strings.HasPrefix(hex.EncodeToString(c.SHA256[:]), strings.ToLower(q.Keep))
		})
		if kept := i.KMIP.Certificates; q.Keep != "" && (len(kept) != 1 || kept[0].Expires <= r.LogNow()) {
			return kms.Errorf(kms.CodeNotFound, "Nothing was revoked, because %s is not a valid certificate of the "+
				"client %s: see 'lockstep kmip client list'.", kms.Printable(q.Keep), i.Name)
		}
		rememberRevoked(i.KMIP, former)
		return nil
	})
}

func (d Doors) listKMIPClients(r *gate.Request, _ *kms.Empty) (any, error) {
	if err := r.AllowOperation(); err != nil {
		return nil, err
	}
	uses, silent, err := askCertificateUses(r)
	if err != nil {
		return nil, err
	}
	answer := &kms.ListKMIPClientsAnswer{Clients: []kms.KMIPClientEntry{}, SilentNodes: silent}
	if d.KMIPServer != nil {
		answer.Server = d.KMIPServer()
	}
	for _, i := range r.View.Identities(r.Scope.Account, kms.TypeUser, "", math.MaxInt) {
		if i.KMIP != nil {
			answer.Clients = append(answer.Clients, uses.describe(r, &i.Identity))
		}
	}
	return answer, nil
}
