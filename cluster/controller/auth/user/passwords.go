package user

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/cluster/controller/store"
	"github.com/ciaocloud/ciao/cluster/internal/access"
	"github.com/ciaocloud/ciao/internal/sorting"
)

// MinPassword is the least number of characters, as NIST SP 800-63B-4 requires of a password that
// is the only factor.
const MinPassword = 15

// keyboardRuns are the sequences that people type to reach a minimum length.
const keyboardRuns = "01234567890123456789012345678901234567890 abcdefghijklmnopqrstuvwxyz 1234567890qwertyuiopasdfghjklzxcvbnm"

// checkPassword refuses a new password that is short or trivial. It has no composition rules.
func checkPassword(password, login string) error {
	password = norm.NFC.String(password)
	if n := utf8.RuneCountInString(password); n < MinPassword {
		return invalid("password", "must have at least %d characters, and this has %d; a few unrelated words make a good one", MinPassword, n)
	}
	text := strings.ToLower(password)
	if trivial(text) || mostlyName(text, strings.ToLower(login)) {
		return invalid("password", "is too easy to guess: it is a repetition, a sequence or mostly your name; a few unrelated words make a good one")
	}
	return nil
}

// trivial reports whether text, which is not empty, is a repetition or a sequence.
func trivial(text string) bool {
	period := strings.Index(text[1:]+text, text) + 1
	return period < len(text) || strings.Contains(keyboardRuns, text)
}

// mostlyName reports whether a password has little besides the words of a log-in name.
func mostlyName(password, login string) bool {
	const minRest = 8 // characters
	words := strings.FieldsFunc(login, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
	sorting.Sort(words, func(a, b string) int { return len(b) - len(a) }) // one may contain another
	rest := password
	for _, word := range words {
		rest = strings.ReplaceAll(rest, word, "")
	}
	if rest == password {
		return false
	}
	rest = strings.NewReplacer("@", "", ".", "", "-", "", "_", "", " ", "").Replace(rest)
	return utf8.RuneCountInString(rest) < minRest || trivial(rest)
}

// LogIn starts a session for a name and password. An unknown user and a wrong password get the same
// error after the same work. Only the right password reveals a second factor, by a [Challenge].
func (d *Directory) LogIn(ctx context.Context, name, password, code string, from Origin) (Login, error) {
	if err := d.usesPasswords(); err != nil {
		return Login{}, err
	}
	name = strings.ToLower(strings.TrimSpace(name))
	known, err := read(ctx, d, func(r store.Reader) (User, error) {
		if row, ok := byLoginName(r, name); ok {
			return describe(r, state.Operator, row), nil
		}
		return User{}, nil
	})
	failed := Login{User: known}
	if err != nil {
		return failed, err
	}
	if err := d.tryPassword(ctx, name, known.User, password, from); err != nil {
		return failed, err
	}
	var current state.User
	login, err := d.startSession(ctx, failed, code, func(tx store.Tx) (_ state.User, err error) {
		current, err = unchanged(tx, known.User)
		return remember(current, from), err
	})
	if aboutCode(err) {
		err = &Challenge{err, d.issueTicket(challengePurpose, current, ChallengeLife, "")}
	}
	return login, err
}

// tryPassword checks a password within the limits on attempts. user is zero for an unknown name.
func (d *Directory) tryPassword(ctx context.Context, name string, user state.User, password string, from Origin) error {
	refund, ok := d.attempts.take(name, from, slices.Contains(user.Origins, from.digest()))
	if !ok {
		return errAttempts
	}
	right, err := d.hasher.verify(ctx, from, password, user.Password)
	if err == nil && !right {
		return errPassword
	}
	refund()
	return err
}

// unchanged reads a user again, and refuses one whose password was replaced while it was checked.
func unchanged(tx store.Tx, checked state.User) (state.User, error) {
	user, err := state.Users.Get(tx, checked.ID)
	if err != nil || user.Password != checked.Password {
		return user, errPassword
	}
	return user, nil
}

// hasPassword refuses a caller who is not a user with a password.
func (d *Directory) hasPassword(caller access.Caller) error {
	if caller.User == "" || caller.By == cluster.ByAPIKey {
		return fmt.Errorf("%w: only a user has a password, and this request does not come from one; log in first", cluster.ErrPermission)
	}
	return d.usesPasswords()
}

// notCurrent reports a typing error as a problem of one field: ErrDenied would look like the end of
// the session.
func notCurrent(field string) error { return invalid(field, "is not your current password") }

// checkOwnPassword returns the caller's user, if the password in a field of the request is right.
func (d *Directory) checkOwnPassword(ctx context.Context, caller access.Caller, field, password string, from Origin) (state.User, error) {
	if err := d.hasPassword(caller); err != nil {
		return state.User{}, err
	}
	user, err := read(ctx, d, func(r store.Reader) (state.User, error) { return state.Users.Get(r, caller.User) })
	if err != nil {
		return user, err
	}
	if err = d.tryPassword(ctx, caller.Name, user, password, from); err == errPassword {
		err = notCurrent(field)
	}
	return user, err
}

// ChangePassword replaces the caller's password, and ends the user's other sessions.
func (d *Directory) ChangePassword(ctx context.Context, caller access.Caller, current, password string, from Origin) error {
	if err := cmp.Or(d.hasPassword(caller), checkPassword(password, caller.Name)); err != nil {
		return err
	}
	checked, err := d.checkOwnPassword(ctx, caller, "current", current, from)
	if err != nil {
		return err
	}
	hash, err := d.hasher.hash(ctx, from, password)
	if err != nil {
		return err
	}
	return d.update(store.MakingRoom(ctx), func(tx store.Tx) error {
		user, err := unchanged(tx, checked)
		if err != nil {
			return notCurrent("current")
		}
		user.Password, user.Origins = hash, nil
		return cmp.Or(endSessions(tx, user.ID, caller.CredentialID), state.Users.Put(tx, remember(user, from)))
	})
}
