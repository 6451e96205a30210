import java.io.File;
import java.nio.charset.StandardCharsets;
import java.security.URIParameter;
import java.util.HexFormat;
import java.util.Map;
import javax.security.auth.callback.Callback;
import javax.security.auth.login.AppConfigurationEntry;
import javax.security.auth.login.Configuration;
import javax.security.sasl.AuthorizeCallback;
import org.apache.zookeeper.server.auth.KerberosName;
import org.apache.zookeeper.server.auth.SaslServerCallbackHandler;

/** Prints what Java makes of each input, one line each: "=" and the result in hex, or "!". */
public class JvmOracle {
    public static void main(String[] args) {
        for (int i = 1; i < args.length; i++) {
            try {
                String result = switch (args[0]) {
                    case "property" -> System.getProperty(args[i], "");
                    case "jaas" -> passwordOfBob(args[i]);
                    default -> identity(args[i], args[++i]);
                };
                byte[] bytes = result.getBytes(StandardCharsets.UTF_8);
                System.out.println("=" + HexFormat.of().formatHex(bytes));
            } catch (Exception e) {
                System.out.println("!");
            }
        }
    }

    /** Empty if the file has no section Server. */
    static String passwordOfBob(String file) throws Exception {
        URIParameter uri = new URIParameter(new File(file).toURI());
        AppConfigurationEntry[] modules =
            Configuration.getInstance("JavaLoginConfig", uri).getAppConfigurationEntry("Server");
        return modules == null ? "" : (String) modules[0].getOptions().get("user_bob");
    }

    static String identity(String rules, String principal) throws Exception {
        System.setProperty("zookeeper.security.auth_to_local", rules);
        System.setProperty("zookeeper.kerberos.removeHostFromPrincipal", "true");
        System.setProperty("zookeeper.kerberos.removeRealmFromPrincipal", "true");
        KerberosName.setConfiguration();
        AuthorizeCallback callback = new AuthorizeCallback(principal, principal);
        new SaslServerCallbackHandler(Map.of()).handle(new Callback[] {callback});
        return callback.getAuthorizedID();
    }
}
