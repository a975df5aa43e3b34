package service

import "github.com/lockstep-kms/lockstep/service/gate"

// KeepAnswers passes every response that is built from the view to keep, before the response is audited. Tests use it
// to inspect responses that are never sent.
func (s *Service) KeepAnswers(keep func(answer any)) {
	for _, u := range s.Handlers {
		if read := u.Read; read != nil {
			u.Read = func(r *gate.Request) (any, error) {
				answer, err := read(r)
				if err == nil {
					keep(answer)
				}
				return answer, err
			}
		}
	}
}

// CheckOnly makes every valid request end with CodeDryRun, whatever the state.
func (s *Service) CheckOnly() {
	for _, u := range s.Handlers {
		switch {
		case u.Read != nil:
			u.Read = func(*gate.Request) (any, error) { return nil, gate.ErrDryRun() }
		case u.Change != nil:
			u.Change = func(*gate.Request) (*gate.Change, error) { return nil, gate.ErrDryRun() }
		default:
			u.Authorize = func(*gate.Request) error { return gate.ErrDryRun() }
		}
	}
}
