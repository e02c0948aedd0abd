// Package image tests image uploads, visibility and use.
package image

import "github.com/ciaocloud/ciao/bat"

// Suite lists the tests.
func Suite() bat.Suite {
	return bat.Suite{Name: "image", Summary: "image uploads, visibility and use", Tests: []bat.Test{
		{
			Name:        "Life",
			Summary:     "An image is uploaded, listed, shown, counted and deleted.",
			Description: "Uploads a 10 MiB disk with its digest using the CLI. Lists, shows and downloads it, exceeds a quota of one image, and deletes it.",
			Expected:    "Size, format and digest are right, and the download matches. The second image is refused. After deletion nothing is found or counted.",
			Run:         life,
		},
		{
			Name:        "Visibility",
			Summary:     "Private images are visible to their tenant, public ones to all, and internal ones to operators.",
			Description: "Uploads one of each. Two tenants list them, and one tries to delete and use them. A user tries to create a public image.",
			Expected:    "The other tenant sees only the public image and cannot delete it. Users create only private images. The operator sees all.",
			Disruptive:  "creates a public image",
			Run:         visibility,
		},
		{
			Name:        "Resume",
			Summary:     "An interrupted upload resumes where it stopped.",
			Description: "Uploads part of a file, sends the rest at a wrong offset, then passes the file to the CLI.",
			Expected:    "The image reports its progress. The wrong offset is a conflict that names the right one. The image becomes active with the file's digest.",
			Run:         resume,
		},
		{
			Name:        "Refusals",
			Summary:     "Invalid content is refused with a reason, and valid content is accepted afterwards.",
			Description: "Uploads a file with a wrong digest, a corrupted one, a truncated qcow2, a qcow2 with a backing file, a compressed file, and a file that is no disk.",
			Expected:    "Exit code 2 with the reason, which the image also shows. Valid content for the same image is accepted.",
			Run:         refusals,
		},
		{
			Name:        "InUse",
			Summary:     "An image in use cannot be deleted.",
			Description: "Tries to delete an image that a workload uses, and one that a volume is created from. Then deletes those, and the image.",
			Expected:    "A conflict that names what uses the image. Deletion succeeds when nothing does.",
			Run:         inUse,
		},
		{
			Name:        "Nodes",
			Summary:     "Containers and processes start from an uploaded file system on every node.",
			Description: "Uploads a file system with one static program (bat itself), and runs it as a container and a process on up to two nodes at once.",
			Expected:    "The program exits with code 0 everywhere, and the image cannot be deleted while the instances exist.",
			Run:         nodes,
		},
	}}
}
