package reference_test

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/urfave/cli/v2"

	"github.com/ciaocloud/ciao/internal/manual/reference"
	"github.com/ciaocloud/ciao/internal/terminal"
)

func programs() []reference.Program {
	run := func(*cli.Context) error { return nil }
	shop := terminal.Describe(&cli.App{
		Name: "shop", Usage: "Run a shop", Flags: []cli.Flag{&cli.StringFlag{Name: "branch", Usage: "`NAME` of the branch"}},
		Commands: []*cli.Command{
			{Name: "secret", Hidden: true, Action: run},
			{Name: "order", Usage: "Manage orders", Subcommands: []*cli.Command{{
				Name: "add", Usage: "Add an order", ArgsUsage: "ITEM…", UsageText: `  shop order add 'tea\n'`, Action: run,
				Description: ".env and ~/*.env are read, as by `shop *`.",
				Flags:       []cli.Flag{&cli.StringFlag{Name: "pay", Aliases: []string{"p"}, Value: "cash", Usage: "pay by `CASH|CARD`"}},
			}}},
		},
	})
	till := terminal.Describe(&cli.App{Name: "till", Usage: "Count", UsageText: "  till --all"})
	return []reference.Program{{Reference: shop, Guide: "shop.md", Split: true}, {Reference: till, Guide: "till.md", Installed: "shop-till"}}
}

func contains(t *testing.T, page string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(page, part) {
			t.Errorf("%q is not in:\n%s", part, page)
		}
	}
}

func TestMarkdown(t *testing.T) {
	page := reference.Markdown(programs())["shop.md"]
	contains(t, page,
		"## shop order add\n\nAdd an order.\n\nUsage: `shop order add ITEM…`\n\n```sh\nshop order add 'tea\\n'\n```\n",
		".env and \\~/\\*.env are read, as by `shop *`.",
		"| `-p, --pay CASH\\|CARD` | pay by CASH\\|CARD (default cash) |\n\nShared flags: see [`shop`](#shop).",
		"| [`add`](#shop-order-add) | Add an order |")
	if strings.Count(page, "--branch") != 1 || strings.Contains(page, "secret") {
		t.Errorf("a shared flag must appear once, and a hidden command never:\n%s", page)
	}
}

func TestMan(t *testing.T) {
	pages, err := reference.Man(programs(), "86400")
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"shop-completion.1", "shop-help.1", "shop-order.1", "shop-till.1", "shop.1"}
	if diff := cmp.Diff(want, slices.Sorted(maps.Keys(pages))); diff != "" {
		t.Errorf("pages (-want +got): %s", diff)
	}
	contains(t, pages["shop.1"], `.TH SHOP 1 "1970-01-02"`, `\fBshop\-order\fR(1)`, `\fBshop\-till\fR(1)`)
	contains(t, pages["shop-order.1"], ".SS shop order add\n", "\n\\&.env and \\(ti", `\(aqtea\en\(aq`, `\fB\-p, \-\-pay CASH|CARD\fR`)
	contains(t, pages["shop-till.1"], "\nshop\\-till \\-\\-all\n")
}

func TestManDate(t *testing.T) {
	pages, err := reference.Man(programs(), "")
	if err != nil {
		t.Fatal(err)
	}
	contains(t, pages["shop.1"], `.TH SHOP 1 "" `)
	if _, err := reference.Man(programs(), "yesterday"); err == nil {
		t.Error("an invalid SOURCE_DATE_EPOCH was accepted")
	}
}
