import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.FileInputStream;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.time.Duration;
import java.util.Base64;
import java.util.Objects;
import java.util.regex.Pattern;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;

/**
 * Encrypts one field of a record through the REST API, with Java 17 or later: java EncryptField.java
 *
 * <p>The encryption context says which record the field belongs to. A ciphertext that is copied to another record fails
 * to decrypt there. Java has no JSON library, so this program puts only numbers and base64 into its requests. Use your
 * application's library for any other text.
 */
final class EncryptField {
    public static void main(String[] args) throws Exception {
        HttpClient http = HttpClient.newBuilder().sslContext(trust(System.getenv("LOCKSTEP_CACERT"))).build();

        String iban = base64("DE89 3704 0044 0532 0130 00");
        String sealed = field(call(http, "encrypt", body("plaintext", iban, 17)), "ciphertext");
        String opened = field(call(http, "decrypt", body("ciphertext", sealed, 17)), "plaintext");
        System.out.println("record 17: " + new String(Base64.getDecoder().decode(opened), UTF_8));

        HttpResponse<String> moved = call(http, "decrypt", body("ciphertext", sealed, 18));
        if (!field(moved, "code").equals("invalid_ciphertext")) {
            throw new IOException("in another record: " + moved.body());
        }
        System.out.println("record 18: it does not open");
    }

    /** Trusts the private CAs in a PEM file, or Java's own list if no file is named. */
    static SSLContext trust(String file) throws GeneralSecurityException, IOException {
        if (file == null || file.isEmpty()) {
            return SSLContext.getDefault();
        }
        KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
        store.load(null, null);
        try (var pem = new FileInputStream(file)) {
            for (var ca : CertificateFactory.getInstance("X.509").generateCertificates(pem)) {
                store.setCertificateEntry("ca-" + store.size(), ca);
            }
        }
        var factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        factory.init(store);
        SSLContext context = SSLContext.getInstance("TLS");
        context.init(null, factory.getTrustManagers(), null);
        return context;
    }

    /** Calls an operation of the key alias/app. */
    static HttpResponse<String> call(HttpClient http, String operation, String body)
            throws IOException, InterruptedException {
        URI address = URI.create(env("LOCKSTEP_ADDR").split(",")[0]); // a node, or the load balancer
        String accessKey = env("LOCKSTEP_ACCESS_KEY_ID") + ":" + env("LOCKSTEP_SECRET_ACCESS_KEY");
        HttpRequest request = HttpRequest.newBuilder(address.resolve("/v1/keys/alias%2Fapp/" + operation))
                .header("Authorization", "Basic " + base64(accessKey))
                .header("Content-Type", "application/json")
                .timeout(Duration.ofSeconds(10))
                .POST(HttpRequest.BodyPublishers.ofString(body))
                .build();
        return http.send(request, HttpResponse.BodyHandlers.ofString());
    }

    static String body(String name, String base64, long id) {
        return """
                {"%s": "%s", "encryption_context": {"table": "customers", "id": "%s", "field": "iban"}}
                """.formatted(name, base64, id);
    }

    /** Returns a string field that needs no escapes. A response without it, such as a refusal, is thrown. */
    static String field(HttpResponse<String> response, String name) throws IOException {
        var match = Pattern.compile("\"" + name + "\":\\s*\"([^\"]*)\"").matcher(response.body());
        if (!match.find()) {
            throw new IOException("status " + response.statusCode() + ": " + response.body());
        }
        return match.group(1);
    }

    static String base64(String text) {
        return Base64.getEncoder().encodeToString(text.getBytes(UTF_8));
    }

    static String env(String name) {
        return Objects.requireNonNull(System.getenv(name), "set the variable " + name);
    }
}
