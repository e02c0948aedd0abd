import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.UUID;

/** Stores the body of POST /NAME in a directory, and returns it for GET /NAME. */
public class FileServer {
    public static void main(String[] args) throws IOException {
        Path directory = Path.of(args[0]);
        HttpServer server = HttpServer.create(new InetSocketAddress(8080), 0);
        server.createContext("/", exchange -> serve(exchange, directory));
        server.start();
        // A random UUID needs the security providers, whose configuration is in /etc.
        System.out.println("listening as " + UUID.randomUUID());
    }

    private static void serve(HttpExchange exchange, Path directory) throws IOException {
        try (exchange) {
            Path file = directory.resolve(exchange.getRequestURI().getPath().replace("/", ""));
            if (exchange.getRequestMethod().equals("POST")) {
                Files.write(file, exchange.getRequestBody().readAllBytes());
            }
            if (!Files.isRegularFile(file)) {
                exchange.sendResponseHeaders(404, -1);
                return;
            }
            exchange.sendResponseHeaders(200, Files.size(file));
            Files.copy(file, exchange.getResponseBody());
        }
    }
}
