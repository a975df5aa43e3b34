package service

import "github.com/lockstep-kms/lockstep/service/gate"

// KeepAnswers hands every answer that is made from the view to keep, before it is audited. Tests see so what
// becomes of an answer that does not leave.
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

// CheckOnly has every request end with CodeDryRun that is right, whatever the state.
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
