// Lets a broker take tokens of the form that Amazon MSK takes, if they name the temporary credentials of the test.
// It does not check the signature: a unit test compares that with Amazon's signer.

import java.util.Base64;
import java.util.List;
import java.util.Map;
import java.util.Set;
import javax.security.auth.callback.Callback;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.common.security.auth.AuthenticateCallbackHandler;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallback;

public class MskValidator implements AuthenticateCallbackHandler {
    static final String URL = "https://kafka.eu-west-1.amazonaws.com/\\?Action=kafka-cluster%3AConnect&.*"
        + "&X-Amz-Credential=temporary%2F.*&X-Amz-Security-Token=session&.*&X-Amz-Signature=[0-9a-f]{64}&User-Agent=.+";

    record Token(String value, Set<String> scope, long lifetimeMs, String principalName, Long startTimeMs)
        implements OAuthBearerToken {}

    public void handle(Callback[] callbacks) {
        if (!(callbacks[0] instanceof OAuthBearerValidatorCallback check)) {
            return;
        }
        if (new String(Base64.getUrlDecoder().decode(check.tokenValue())).matches(URL)) {
            check.token(new Token(check.tokenValue(), Set.of(), System.currentTimeMillis() + 900_000, "role", null));
        } else {
            check.error("invalid_token", null, null);
        }
    }

    public void configure(Map<String, ?> settings, String mechanism, List<AppConfigurationEntry> entries) {}

    public void close() {}
}
