package apiserver

import (
	"context"
	"io"
	"net/http"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/danielgtaylor/huma/v2/adapters/humago"

	"github.com/ciaocloud/ciao/cluster"
	"github.com/ciaocloud/ciao/cluster/api"
	"github.com/ciaocloud/ciao/cluster/controller/usecase"
)

type updateImage struct {
	ForTenant
	Named
	Matching
	Body api.UpdateImage
}

// contentType is the media type of an image's content.
const contentType = "application/octet-stream"

// uploadImage has the content as a stream: it does not fit into memory.
type uploadImage struct {
	ForTenant
	Named
	Offset  int64 `query:"offset" minimum:"0" doc:"offset of the body in the content; must equal the image's uploaded bytes"`
	request huma.Context
}

// Resolve implements huma.Resolver.
func (u *uploadImage) Resolve(ctx huma.Context) []error {
	u.request = ctx
	return nil
}

// patient reads a body that takes long to come, as long as it goes on coming.
type patient struct {
	huma.Context
	timeout time.Duration // applies to each read
}

func (p patient) Read(data []byte) (int, error) {
	if err := p.SetReadDeadline(time.Now().Add(p.timeout)); err != nil {
		return 0, err
	}
	return p.BodyReader().Read(data)
}

func (s *Server) registerImages(to audiences) {
	const tag = "images"
	cases := s.config.Controller
	handle(s, to.everybody, operation("create-image", http.MethodPost, "/images", "Create an image; its content is uploaded afterwards", tag), s.createImage)
	handle(s, to.tenants, operation("list-images", http.MethodGet, "/images", "List the tenant's and the public images", tag), listing(cases.Images, imageOf))
	handleThing(s, to.tenants, operation("get-image", http.MethodGet, "/images/{ref}", "Show an image", tag), finding(cases.Image), imageOf)
	handleThing(s, to.tenants, operation("update-image", http.MethodPatch, "/images/{ref}", "Rename an image, optionally replacing the image that has the name", tag), s.updateImage, imageOf)
	handleEmpty(s, to.tenants, operation("delete-image", http.MethodDelete, "/images/{ref}", "Delete an image that nothing uses", tag), deleting(cases.DeleteImage))

	content := &huma.Schema{Type: huma.TypeString, Format: "binary"}
	upload := operation("upload-image", http.MethodPut, "/images/{ref}/content", "Upload the content of an image, or the rest of it", tag)
	upload.Description = "The image becomes active when its content is complete and verified. After an interruption, the image shows how many bytes were received."
	upload.RequestBody = &huma.RequestBody{Required: true, Content: map[string]*huma.MediaType{contentType: {Schema: content}}}
	upload.SkipValidateBody = true
	handle(s, to.tenants, upload, s.uploadImage)

	download := operation("download-image", http.MethodGet, "/images/{ref}/content", "Download the content of an image; parts by Range (RFC 9110)", tag)
	download.Metadata = map[string]any{streamed: true}
	download.Errors = []int{http.StatusUnauthorized, http.StatusNotFound, http.StatusConflict}
	download.Responses = map[string]*huma.Response{
		"200": {Description: "the content", Content: map[string]*huma.MediaType{contentType: {Schema: content}}},
		"206": {Description: "the parts that Range selects", Content: map[string]*huma.MediaType{contentType: {Schema: content}, "multipart/byteranges": {Schema: content}}},
		"304": {Description: "the content matches If-None-Match"},
	}
	register(s, to.tenants, download, s.downloadImage)
}

func (s *Server) createImage(ctx context.Context, in *creation[api.CreateImage]) (api.Image, error) {
	visible := in.Body.Visibility
	scope, err := s.maker(ctx, in.Tenant, visible == cluster.Public || visible == cluster.Internal, "an image that is "+string(visible))
	if err != nil {
		return api.Image{}, err
	}
	created, err := s.config.Controller.CreateImage(ctx, scope, usecase.ImageRequest(in.Body))
	return imageOf(created), err
}

func (s *Server) updateImage(ctx context.Context, in *updateImage) (usecase.ImageUpload, error) {
	return s.config.Controller.RenameImage(ctx, scopeOf(ctx), in.Ref, in.Body.Name, in.Body.Former, in.match()...)
}

func (s *Server) uploadImage(ctx context.Context, in *uploadImage) (api.Image, error) {
	content := patient{in.request, scaled(bodyTimeout, s.config.Settings.TimeScale)}
	image, err := s.config.Controller.UploadImage(ctx, scopeOf(ctx), in.Ref, in.Offset, content)
	return imageOf(image), err
}

func (s *Server) downloadImage(ctx context.Context, in *ofTenant) (*huma.StreamResponse, error) {
	image, content, err := s.config.Controller.OpenImage(ctx, scopeOf(ctx), in.Ref)
	if err != nil {
		return nil, err
	}
	return &huma.StreamResponse{Body: func(out huma.Context) {
		defer content.Close()
		r, w := humago.Unwrap(out)
		serveContent(w, r, image.Digest, content)
	}}, nil
}

// readBlob is for nodes.
func (s *Server) readBlob(w http.ResponseWriter, r *http.Request, node string) {
	digest := r.PathValue("digest")
	content, err := s.config.Controller.OpenBlob(r.Context(), node, digest)
	if err != nil {
		s.logger.Info("node refused", "node", node, "why", err)
		writeProblem(w, api.ProblemOf(err))
		return
	}
	defer content.Close()
	serveContent(w, r, digest, content)
}

// serveContent answers with a content or the parts of it that are asked for.
func serveContent(w http.ResponseWriter, r *http.Request, digest string, content io.ReadSeeker) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("ETag", `"`+digest+`"`)
	const detail = "the content does not satisfy the header Range or If-Match; request it without them"
	http.ServeContent(&problemWriter{ResponseWriter: w, detail: detail}, r, "", time.Time{}, content)
}

func imageOf(i usecase.ImageUpload) api.Image {
	return api.Image{
		ID:         i.ID,
		Name:       i.Name,
		Tenant:     i.Tenant,
		Project:    i.Project,
		Visibility: i.Visibility,
		State:      i.State,
		Format:     i.Format,
		Bytes:      i.Bytes,
		Uploaded:   i.Uploaded,
		DiskBytes:  i.DiskBytes,
		Digest:     i.Digest,
		Origin:     i.Origin,
		Reason:     i.Reason,
		Created:    i.Created,

		Architecture: i.Architecture,
	}
}
