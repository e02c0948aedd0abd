package yamlfile

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/ciaocloud/ciao/internal/lazyregexp"
)

var (
	decimal   = lazyregexp.New(`^[+-]?[0-9]+(_[0-9]+)*$`)
	based     = lazyregexp.New(`^[+-]?0([xX][0-9a-fA-F_]+|[oO][0-7_]+|[bB][01_]+)$`)
	fraction  = lazyregexp.New(`^[+-]?([0-9][0-9_]*)?(\.[0-9_]*)?([eE][+-]?[0-9]+)?$`)
	thousands = lazyregexp.New(`^[+-]?[0-9]{1,3}([., '\x{a0}\x{202f}][0-9]{3})+$`)
	amount    = lazyregexp.New(`^([0-9]+) ?([MGT])i?[Bb]?$`)
)

// Whole reads a whole number as people write it, for values that may be something else, too. The
// error shows the right form, or is [ErrNotWhole].
func Whole(text string) (int64, error) { return whole(text) }

// whole reads a whole number as people write it. The error shows the right form where there is one.
func whole(text string) (int64, error) {
	plain := strings.ReplaceAll(text, "_", "")
	switch {
	case decimal.MatchString(text):
		if digits := strings.TrimLeft(plain, "+-"); len(digits) > 1 && digits[0] == '0' {
			return 0, fmt.Errorf("%s: write %s; a number with a zero in front is octal for some programs", text, cut(digits))
		}
		value, err := strconv.ParseInt(plain, 10, 64)
		if err != nil {
			return 0, fmt.Errorf("%s is too large", text)
		}
		return value, nil
	case based.MatchString(text):
		value, err := strconv.ParseInt(plain, 0, 64)
		if err != nil {
			return 0, fmt.Errorf("%s is too large", text)
		}
		return value, nil
	case thousands.MatchString(text):
		return 0, fmt.Errorf("%s: write %s, without separators between the digits", text, onlyDigits(text))
	}
	value, err := number(text)
	if err == nil && value == math.Trunc(value) && math.Abs(value) < 1<<53 {
		return int64(value), nil // 64.0 and 1e3 are whole
	}
	return 0, ErrNotWhole
}

// What is no number at all, or not of the kind that is wanted.
var (
	ErrNotWhole  = errors.New("a whole number")
	errNotNumber = errors.New("a number, such as 2 or 0.5")
)

func cut(digits string) string {
	if digits = strings.TrimLeft(digits, "0"); digits == "" {
		return "0"
	}
	return digits
}

func onlyDigits(text string) string {
	return strings.Map(func(r rune) rune {
		if r >= '0' && r <= '9' || r == '-' {
			return r
		}
		return -1
	}, text)
}

// number reads a number that may have a fraction.
func number(text string) (float64, error) {
	if text != "" && fraction.MatchString(text) {
		value, err := strconv.ParseFloat(strings.ReplaceAll(text, "_", ""), 64)
		if err == nil {
			return value, nil
		}
	}
	if based.MatchString(text) {
		value, err := whole(text)
		return float64(value), err
	}
	return 0, errNotNumber
}

// inUnit helps those who write an amount with its unit for a key that has the unit in its name.
func inUnit(key, text string) (right string, ok bool) {
	found := amount.FindStringSubmatch(text)
	if found == nil {
		return "", false
	}
	value, err := strconv.ParseInt(found[1], 10, 32)
	value <<= map[string]int{"M": 0, "G": 10, "T": 20}[found[2]]
	switch {
	case err != nil:
		return "", false
	case strings.HasSuffix(key, "_mib"):
		return fmt.Sprintf("%d, the number of MiB", value), true
	case strings.HasSuffix(key, "_gib") && value%1024 == 0:
		return fmt.Sprintf("%d, the number of GiB", value>>10), true
	}
	return "", false
}

// truth reads the words for true and false of both versions of YAML.
func truth(text string) (value, ok bool) {
	switch strings.ToLower(text) {
	case "true", "yes", "on":
		return true, true
	case "false", "no", "off":
		return false, true
	}
	return false, false
}
