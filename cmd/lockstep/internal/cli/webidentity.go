package cli

import (
	"cmp"
	"context"
	"strings"
	"sync"

	"github.com/lockstep-kms/lockstep/api/client"
)

const (
	roleVariable      = "LOCKSTEP_ROLE"
	tokenFileVariable = "LOCKSTEP_WEB_IDENTITY_TOKEN_FILE"
)

type sessionFunc = func(context.Context, *client.Client, string) (string, error)

func (a *App) tokenFile() client.TokenFile {
	return client.TokenFile{Path: a.Env(tokenFileVariable), Role: a.Env(roleVariable), Account: a.Account(),
		ReadFile: a.ReadText}
}

// webSession returns the client.Config.Session of an identity, or nil if it does not log in with a token file.
func (a *App) webSession(id Identity) sessionFunc {
	if id.Source != roleVariable {
		return nil
	}
	file := a.tokenFile()
	key := [...]string{file.RoleARN(), file.Path, strings.Join(a.Addrs(), ",")}
	session, _ := cmp.Or(a.webSessions, new(sync.Map)).LoadOrStore(key, file.Session())
	return session.(sessionFunc)
}
