package user

import (
	"crypto/rand"
	"crypto/subtle"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/pquerna/otp/hotp"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/controller/state"
	"github.com/ciaocloud/ciao/internal/wait"
)

// TOTP has the parameters that every authenticator app supports: SHA-1, 6 digits and 30 seconds.
const (
	codeDigits = 6
	codePeriod = 30 // seconds
)

const (
	// RecoveryCodes is how many a user gets at once.
	RecoveryCodes = 10
	// A recovery code has 100 random bits, so it needs neither a slow hash nor a limit on guesses.
	recoveryLength = 20
	recoveryGroup  = 5
)

// After MaxWrongCodes in a row, each further attempt has to wait twice as long as the one before.
// That allows about 380 guesses a year, each of which matches 3 of a million codes.
const (
	MaxWrongCodes = 5
	firstBlock    = time.Minute
	longestBlock  = 24 * time.Hour
)

// wrongCode says why a code was refused. It follows the words "the code".
type wrongCode string

func (w wrongCode) Error() string { return "the code " + string(w) }

// Unwrap returns the kind and the class for a log-in.
func (w wrongCode) Unwrap() []error { return []error{ErrDenied, cluster.ErrPermission} }

const (
	errNoCode       wrongCode = "is missing: this user has a second factor, so enter a code from the authenticator app, or a recovery code"
	errCodeForm     wrongCode = "must be the 6 digits from the authenticator app, or a recovery code of 20 characters"
	errCode         wrongCode = "is wrong or was already used; wait for the next one, and check your phone's clock"
	errRecoveryCode wrongCode = "is not one of your recovery codes, or was already used"
	errOtherCA      wrongCode = "cannot be checked, because its key was encrypted under another CA's; use a recovery code, or ask for a reset of your second factor"
)

// normalizeCode drops the spaces and hyphens with which codes are displayed.
func normalizeCode(code string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsSpace(r) || r == '-' {
			return -1
		}
		return lowerASCII(r)
	}, code)
}

// matchStep returns the time step of a normalized code, allowing one step of clock skew. It returns
// 0 if the code is wrong. If two steps have the same code, it returns the later, to use both up.
func matchStep(key, code string, now time.Time) (matched uint64) {
	current := uint64(now.Unix() / codePeriod)
	for _, step := range []uint64{current - 1, current, current + 1} {
		if want, err := hotp.GenerateCode(key, step); err == nil && subtle.ConstantTimeCompare([]byte(want), []byte(code)) == 1 {
			matched = step
		}
	}
	return matched
}

// newRecoveryCodes returns codes to show, and the digests to store.
func newRecoveryCodes(user string) (codes, digests []string) {
	for range RecoveryCodes {
		code := strings.ToLower(rand.Text()[:recoveryLength])
		var groups []string
		for group := range slices.Chunk([]byte(code), recoveryGroup) {
			groups = append(groups, string(group))
		}
		codes, digests = append(codes, strings.Join(groups, "-")), append(digests, recoveryDigest(user, code))
	}
	return codes, digests
}

// recoveryDigest is salted with the user's id, and has more bits than the code.
func recoveryDigest(user, code string) string { return digestOf(user + " " + code)[:32] }

// spendCode uses a code up. It returns the user's factor afterwards, which is a changed copy also
// if a wrong code has been counted.
func (d *Directory) spendCode(user state.User, code string, now time.Time) (*state.SecondFactor, error) {
	factor := *user.Factor
	switch code = normalizeCode(code); {
	case code == "":
		return user.Factor, errNoCode
	case len(code) == recoveryLength: // also while blocked, so a thief of the password cannot lock the user out
		i := slices.Index(factor.Recovery, recoveryDigest(user.ID, code))
		if i < 0 {
			return user.Factor, errRecoveryCode
		}
		factor.Recovery = slices.Delete(slices.Clone(factor.Recovery), i, i+1)
	case len(code) != codeDigits || strings.Trim(code, "0123456789") != "":
		return user.Factor, errCodeForm
	case now.Before(factor.Blocked):
		return user.Factor, blocked(factor.Blocked.Sub(now))
	default:
		key, ok := d.config.Vault.OpenForUser(user.FactorBinding(), factor.Sealed)
		if !ok {
			return user.Factor, errOtherCA
		}
		step := matchStep(string(key), code, now)
		if step <= factor.Step {
			if factor.Failures++; factor.Failures >= MaxWrongCodes {
				factor.Blocked = now.Add(wait.Backoff(firstBlock, longestBlock, factor.Failures-MaxWrongCodes)).UTC()
			}
			return &factor, errCode
		}
		factor.Step = step
	}
	factor.Failures, factor.Blocked = 0, time.Time{}
	return &factor, nil
}

func blocked(left time.Duration) error {
	wait := "a minute"
	if minutes := (left + time.Minute - 1) / time.Minute; minutes > 120 {
		wait = fmt.Sprintf("%d hours", (minutes+59)/60)
	} else if minutes > 1 {
		wait = fmt.Sprintf("%d minutes", minutes)
	}
	text := "too many wrong codes; try again in " + wait + ", or use a recovery code; if they were not yours, somebody knows your password"
	return &refusal{text, ErrThrottled, cluster.ErrUnavailable}
}
