// An OpenID Connect provider with new keys at each start. Arguments: port, folder of the certificate.
// The query of a token request chooses the token's user, groups, lifetime and algorithm.
import {generateKeyPairSync} from 'node:crypto';
import {readFileSync} from 'node:fs';
import {createServer} from 'node:https';
import Provider from 'oidc-provider';

const [port, folder] = process.argv.slice(-2);
const key = (type, options) => generateKeyPairSync(type, options).privateKey.export({format: 'jwk'});
const wish = (ctx) => JSON.parse(Buffer.from(ctx.query.wish, 'base64url'));

const provider = new Provider(`https://127.0.0.1:${port}`, {
  clients: [{
    client_id: 'test', client_secret: 'test',
    grant_types: ['client_credentials'], redirect_uris: [], response_types: [],
  }],
  jwks: {keys: [
    key('rsa', {modulusLength: 2048}), key('ed25519'),
    key('ec', {namedCurve: 'P-256'}), key('ec', {namedCurve: 'P-384'}),
  ]},
  ttl: {ClientCredentials: (ctx) => wish(ctx).seconds},
  formats: {customizers: {jwt: (ctx, _token, jwt) => Object.assign(jwt.payload, wish(ctx).claims)}},
  features: {
    devInteractions: {enabled: false},
    clientCredentials: {enabled: true},
    resourceIndicators: {
      defaultResource: () => 'urn:mqtt',
      getResourceServerInfo: (ctx) => ({
        scope: '', audience: 'mqtt', accessTokenFormat: 'jwt', jwt: {sign: {alg: wish(ctx).algorithm}},
      }),
    },
  },
});
provider.on('server_error', (_ctx, error) => console.error(error));

const tls = {cert: readFileSync(`${folder}/cert.pem`), key: readFileSync(`${folder}/key.pem`)};
createServer(tls, provider.callback()).listen(port, '127.0.0.1', () => console.log('listening'));
