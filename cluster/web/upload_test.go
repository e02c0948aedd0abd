package web_test

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/iotest"

	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/apiserver/apiservertest"
	"github.com/ciaocloud/ciao/cluster/internal/nouns"
	"github.com/ciaocloud/ciao/cluster/web"
	"github.com/ciaocloud/ciao/cluster/web/webtest"
)

// fileSystem returns a tar with one file, which looks like parts of a multipart form.
func fileSystem(t *testing.T, size int) []byte {
	t.Helper()
	var out bytes.Buffer
	content := bytes.Repeat([]byte("\r\n\r\n--\r\n"), size/8)
	archive := tar.NewWriter(&out)
	made(0, archive.WriteHeader(&tar.Header{Name: "bin/sh", Mode: 0o755, Size: int64(len(content))}))(t)
	made(archive.Write(content))(t)
	made(0, archive.Close())(t)
	return out.Bytes()
}

// uploadOf returns the request that a browser sends. wrap may disturb its body.
func uploadOf(t *testing.T, u *webtest.User, file []byte, wrap func(io.Reader) io.Reader, fields ...string) *http.Request {
	t.Helper()
	var body bytes.Buffer
	form := multipart.NewWriter(&body)
	for i := 0; i < len(fields); i += 2 {
		made(0, form.WriteField(fields[i], fields[i+1]))(t)
	}
	made(made(form.CreateFormFile("file", "größe.tar"))(t).Write(file))(t)
	made(0, form.Close())(t)
	request := made(http.NewRequestWithContext(t.Context(), http.MethodPost, u.URL+"/t/blue/new/image", &body))(t)
	request.Header.Set("Content-Type", form.FormDataContentType())
	if wrap != nil {
		request.Body, request.GetBody = io.NopCloser(wrap(&body)), nil
	}
	return request
}

func TestUpload(t *testing.T) {
	c := webtest.New(t)
	u := c.AsOwner(apiservertest.Blue)
	upload := func(file []byte, fields ...string) webtest.Page { return u.Do(uploadOf(t, u, file, nil, fields...)) }
	images := func() (names string) {
		for _, image := range slices.SortedFunc(slices.Values(made(u.Client.Images(t.Context()))(t)), nouns.ByName(nouns.Images.Name)) {
			names += image.Name + ":" + string(image.State) + " "
		}
		return names
	}
	small, large := fileSystem(t, 8), fileSystem(t, 2<<20) // the latter exceeds the bound of other forms
	upload(small, "name", "small").Expect(t, 200, "was uploaded", fmt.Sprintf("%x", sha256.Sum256(small)))
	upload(large, "name", "large", "digest", fmt.Sprintf("%X  large.tar", sha256.Sum256(large))).Expect(t, 200, "was uploaded")
	const before = "large:active small:active "

	upload(large, "name", "small").Expect(t, 409, `value="small"`)
	upload(large, "name", "other", "digest", fmt.Sprintf("%x", sha256.Sum256(small))).Expect(t, 422, "the digest is", `value="other"`)
	upload([]byte("<html>not an image"), "name", "other").Expect(t, 422)
	upload(nil, "name", "other").Expect(t, 422, "empty")
	upload(small, "name", "other", "public", "yes").Expect(t, 403)
	u.Post("/t/blue/new/image", "name", "other").Expect(t, 422, "multipart")
	u.Post("/t/blue/new/image/check", "name", "small").Expect(t, 409)
	u.Post("/t/blue/new/image/check", "name", "other").Expect(t, 200)
	if got := images(); got != before {
		t.Errorf("after refused uploads there are %s", got)
	}

	// The browser leaves while the controller is receiving the content.
	pipe, leave := io.Pipe()
	request := uploadOf(t, u, large, func(body io.Reader) io.Reader { return io.MultiReader(io.LimitReader(body, 1<<20), pipe) }, "name", "other")
	var sending sync.WaitGroup
	sending.Go(func() {
		if response, err := http.DefaultClient.Do(request); err == nil {
			response.Body.Close()
		}
	})
	c.Until("a part has arrived", func() bool { image, _ := u.Client.Image(t.Context(), "other"); return image.Uploaded > 0 })
	leave.CloseWithError(io.ErrClosedPipe)
	sending.Wait()
	c.Until("the abandoned image is gone", func() bool { return images() == before })

	// The server's read deadline passes.
	request = uploadOf(t, u, large, func(body io.Reader) io.Reader {
		return io.MultiReader(io.LimitReader(body, 1<<20), iotest.ErrReader(os.ErrDeadlineExceeded))
	}, "name", "other")
	response := httptest.NewRecorder()
	c.Site.Handler(func(next http.Handler) http.Handler { return next }).ServeHTTP(response, request.WithContext(web.WithLogin(t.Context(), web.Login{Client: u.Client})))
	if got := images(); !strings.Contains(response.Body.String(), "stalled") || got != before {
		t.Errorf("a stalled upload gets status %d, and leaves %s", response.Code, got)
	}

	u.Post("/t/blue/images/small/rename", "name", "large").Expect(t, 409, `value="large"`)
	u.Post("/t/blue/images/small/rename", "name", "large", "former", "old").Expect(t, 200, "was renamed from small")
}

func TestRefusedImageIsNotShownAsUploading(t *testing.T) {
	u := webtest.New(t).AsOwner(apiservertest.Blue)
	made(u.Client.CreateImage(t.Context(), api.CreateImage{Name: "page", Bytes: 6}))(t)
	if _, err := u.Client.UploadImage(t.Context(), "page", 0, strings.NewReader("<html>")); err == nil {
		t.Fatal("the upload was accepted")
	}
	u.Get("/t/blue/images").Expect(t, 200, `state bad">refused`, `class="reason bad"`)
	u.Post("/t/blue/new/image/check", "name", "page").Expect(t, 200)
}
